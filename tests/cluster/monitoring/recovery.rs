//! Runs the commands that `mayfly status` prints after a lost majority.

use std::process::Command;

use support::cluster::{Cluster, Node};
use support::permit;
use support::process::{addresses, binary, run_tool};
use support::scratch::Scratch;

use crate::http::poll_until;
use crate::status::await_status;

/// Runs a command line in a shell, and returns its output.
pub fn shell(folder: &Scratch, password: Option<&str>, line: &str) -> String {
    let mut shell = Command::new("sh");
    let line = format!("mayfly() {{ {} \"$@\"; }}; {line}", binary());
    shell.args(["-c", &line]).current_dir(&folder.0).env_remove("REDISCLI_AUTH");
    let output = shell.envs(password.map(|it| ("REDISCLI_AUTH", it))).output().unwrap();
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

/// Runs a suggested command, which must succeed, and returns its output.
pub fn paste(line: &str) -> String {
    let output = shell(&Scratch::folder("paste"), None, &format!("{line} && echo succeeded"));
    assert!(output.contains("succeeded"), "{line}: {output}");
    output
}

/// Runs the first command after `phrase` in the output of the status command.
pub fn follow_advice(status: &str, phrase: &str) {
    let mut lines = status.split_once(phrase).expect(status).1.lines().map(str::trim);
    paste(lines.find(|it| it.starts_with("mayfly ")).expect(status));
}

/// `access` holds the options that the status command and redis-cli share.
fn back_up_and_recover(
    folder: &Scratch,
    options: impl Fn(u16) -> String,
    access: &str,
    password: Option<&str>,
) {
    let mut nodes = Cluster::plan(3, |at, ports| {
        format!("--peers {} --no-leader-timeout 1000 {}", addresses(ports), options(ports[at]))
    })
    .spawned();
    let first = nodes[0].port;
    let login = password.map_or(String::new(), |it| format!(" -a {it}"));
    let arguments = format!("127.0.0.1:{first}{access}{login}");
    await_status(&arguments, 0, &["3 of 3"]);
    let run = |line: &str| shell(folder, password, line);
    let await_reply = |command: &str, reply: &str| {
        let line = format!("redis-cli -p {first}{access} {command}");
        poll_until(&line, || (run(&line) == reply).then_some(()));
    };
    await_reply("SET key value", "OK\n");

    nodes[1..].iter_mut().for_each(Node::kill);
    let text = await_status(&arguments, 2, &["FORCE-RECOVER"]);
    assert!(!text.contains("RAFT.NODE REMOVE"), "that needs a leader: {text}");
    assert!(password.is_none_or(|it| !text.contains(it) && text.contains("REDISCLI_AUTH")));
    let backup = text.lines().find_map(|it| it.strip_prefix("Back up with:")).unwrap();
    let output = run(&format!("{backup}; redis-check-rdb mayfly-*.rdb"));
    assert!(output.contains(" 1 keys read"), "{backup}: {output}");
    await_reply("CONFIG GET quorum-reads", "quorum-reads\nyes\n");
    let recover = text.lines().find(|it| it.contains("FORCE-RECOVER")).unwrap();
    let output = run(recover);
    assert!(output.starts_with("OK"), "{recover}: {output}");
    await_reply("GET key", "value\n");
    await_status(&arguments, 1, &["only 1 of the 3 voters"]);
}

#[test]
fn the_printed_commands_back_up_and_recover_a_survivor() {
    let _permit = permit::heavy();
    back_up_and_recover(&Scratch::folder("recovery"), |_| String::new(), "", None);
}

#[test]
fn the_printed_commands_work_with_tls_and_a_user() {
    let _permit = permit::heavy();
    let folder = Scratch::folder("recovery-tls");
    let keys = &folder.0;
    assert!(run_tool(&binary(), &format!("certificates --out {keys}")).0);
    let file = folder.write("mayfly.conf", "requirepass other\nuser ann on >s3cret ~* +@all\n");
    let options = |port| {
        format!(
            "{file} --port 0 --tls-port {port} --tls-cluster yes --tls-cert-file {keys}/node.crt \
             --tls-key-file {keys}/node.key --tls-ca-cert-file {keys}/ca.crt"
        )
    };
    let access = format!(
        " --tls --cacert {keys}/ca.crt --cert {keys}/client.crt --key {keys}/client.key --user ann"
    );
    back_up_and_recover(&folder, options, &access, Some("s3cret"));
}
