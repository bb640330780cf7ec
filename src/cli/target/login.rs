//! Chooses the login of a tool that connects with a node's `--config`.

use crate::config::acl_file::UserLines;
use crate::config::{Settings, Tunables, raw};
use crate::engine::state::acl::Acl;
use crate::node::shared::contact::Credentials;
use crate::node::shared::contact::login::user_name;

/// The command line comes first, then the file, and then `fallback`. Returns the node's settings
/// with that login, and the password unless the file has supplied it.
pub(crate) fn choose(
    file: &Settings,
    user: Option<&str>,
    password: Option<String>,
    fallback: Option<String>,
) -> (Tunables, String) {
    let own = file.tunables();
    let node = Credentials::of(&own);
    let login = Credentials { user: user.unwrap_or(&node.user).to_owned(), ..node.clone() };
    let is_node = user_name(&login) == user_name(&node);
    let listed = || listed_password(&file.initial_users(), &user_name(&login));
    // An authenticated peer needs no password, and a login could only restrict it.
    let is_peer = user.is_none() && own.locks.keys().replaces_password();
    let of_file = match () {
        () if is_node && (is_peer || !own.masterauth.is_empty()) => Some(node.password.clone()),
        () => listed().or(Some(node.password.clone()).filter(|it| is_node && !it.is_empty())),
    };
    let given = password.or(fallback.filter(|_| of_file.is_none()));
    let masterauth = given.clone().or(of_file).unwrap_or_default();
    let tunables =
        Tunables { masteruser: login.user, masterauth, requirepass: String::new(), ..own };
    (tunables, given.unwrap_or_default())
}

/// The last password that the user's rules give in clear text, and do not revoke.
fn listed_password(lines: &UserLines, name: &[u8]) -> Option<String> {
    let (_, rules) = lines.iter().find(|it| it.0 == name)?;
    let mut users = Acl::default();
    users.replace_users(lines).ok()?;
    let user = users.get(name)?;
    let mut passwords = rules.iter().filter_map(|it| it.strip_prefix(b">"));
    passwords.rfind(|it| user.admits(it)).map(raw::text)
}

#[test]
fn the_command_line_comes_before_the_file_and_that_before_the_environment() {
    let path = std::env::temp_dir().join(format!("mayfly-login-{}.conf", std::process::id()));
    let hashed = format!("user default on #{}", "0".repeat(64));
    for (text, user, password, expected) in [
        ("requirepass a", None, None, ":a"),
        ("requirepass a", None, Some("b"), ":b"),
        ("requirepass a", Some("default"), None, "default:a"),
        ("requirepass a", Some("copy"), None, "copy:env"),
        ("user default on >a >b >c <c", None, None, ":b"),
        ("user default on >a\nmasterauth b", None, None, ":b"),
        ("masteruser node\nuser node on >a", None, None, "node:a"),
        ("masterauth a\nuser copy on >b", Some("copy"), None, "copy:b"),
        (&hashed, None, None, ":env"),
        ("aclfile /nowhere/at/all", None, None, ":env"),
        ("cluster-secret 0123456789abcdef\nuser default on >a", None, None, ":"),
    ] {
        std::fs::write(&path, text).unwrap();
        let file = Settings::of_file(&path).unwrap();
        let (chosen, _) = choose(&file, user, password.map(str::to_owned), Some("env".to_owned()));
        let Credentials { user, password, .. } = Credentials::of(&chosen);
        assert_eq!(format!("{user}:{password}"), expected, "{text}");
    }
    std::fs::remove_file(path).unwrap();
}
