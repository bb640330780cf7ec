// Polls the node for the cluster status once a second, and renders it.

const SIGNS = { ok: "✓", warning: "▲", critical: "✕", election: "★", note: "•", trouble: "▲" };
const VERDICTS = {
  ok: "The cluster is healthy",
  warning: "The cluster needs attention",
  critical: "The cluster has a critical problem",
};
const STATES = { up: "ok", gone: "critical", quorum_lost: "critical", wrong: "critical" };

// Keyed by cluster and member. A departed member's lines stay until they scroll off the charts.
const histories = new Map();
// Keyed by address, so that a restarted node keeps its colour.
const styles = new Map();
let last = null;

function styleOf(address) {
  if (!styles.has(address)) styles.set(address, styles.size);
  return styles.get(address);
}

// Replaces only the children that changed, so that text stays selected and screen readers do not
// repeat themselves.
function show(id, children) {
  const parent = document.getElementById(id);
  children.forEach((child, at) => {
    const existing = parent.children[at];
    if (!existing) parent.append(child);
    else if (!existing.isEqualNode(child)) existing.replaceWith(child);
  });
  while (parent.children.length > children.length) parent.lastChild.remove();
}

const sign = (tone, text = "") => html("span", { class: `sign ${tone}` }, `${SIGNS[tone]} ${text}`);
const fact = (name, ...value) => html("div", {}, html("dt", {}, name), html("dd", {}, ...value));
const row = (...children) => html("div", { class: "row" }, ...children);
const small = (text) => html("small", {}, text);
const sumOf = (items, name) => items.reduce((sum, item) => sum + item[name], 0);
const pageLink = ({ address, http_port, name }) =>
  html("a", { href: `http://${address.replace(/\d+$/, http_port)}/` }, name);
const command = (text) =>
  html("span", { class: "command" }, html("code", {}, text),
    small("If needed, add your certificates and export REDISCLI_AUTH."));
const notice = (tone, text, ...advice) =>
  html("div", { class: `card notice ${tone}` }, sign(tone), html("b", {}, text),
    html("p", {}, ...advice));

// With shards, the worst one counts: it evicts or is slow whatever the others do.
function loadFacts(state) {
  const all = state.shards?.flatMap((shard) => shard.status ?? []) ?? [state];
  const worst = (figure) => {
    const known = all.map(figure).filter((value) => value !== null);
    return known.length ? Math.max(...known) : null;
  };
  return [
    fact(state.shards ? "Fullest shard" : "Full", percent(worst(fullPercent))),
    fact("Write p99", micros(worst((it) => it.write_p99_micros))),
    fact("Read p99", micros(worst((it) => it.read_p99_micros))),
  ];
}

function showSummary(state) {
  const named = (id) => state.members.find((member) => member.id === id)?.name;
  // Of a shard that does not answer, only the addresses are known.
  const members = state.shards?.flatMap((shard) =>
    shard.status?.members ?? shard.addresses.map(() => ({ requests_per_second: 0 })))
    ?? state.members;
  const up = members.filter((member) => member.state === "up").length;
  const led = state.shards?.filter((shard) => shard.status?.leader).length;
  const lead = state.shards ? `${led} of ${state.shards.length} shards with a leader`
    : `Leader: ${named(state.leader) ?? "none"} · term ${state.term}`;
  const cluster = state.cluster ? `cluster ${state.cluster.slice(0, 8)}` : "no cluster";
  document.title = `${SIGNS[state.health]} ${up}/${members.length} · Mayfly`;
  const origin = `${cluster} · level ${state.level} · viewed from ${named(state.asked)}`;
  show("origin", [html("span", {}, origin)]);
  show("verdict", [
    sign(state.health),
    html("div", {}, html("h1", {}, VERDICTS[state.health]), html("p", {}, lead)),
  ]);
  const backupAge = state.backup_age_seconds;
  show("totals", [
    fact("Members up", `${up} of ${members.length}`),
    fact("Requests/s", count(sumOf(members, "requests_per_second"))),
    fact("Keys", count(state.keys)),
    fact("Data", bytes(state.data_bytes)),
    ...loadFacts(state),
    fact("Last backup", backupAge === null ? "None" : `${age(backupAge)} ago`),
  ]);
  show("warnings", state.warnings.map((it) =>
    notice(it.severity, it.text, it.advice, ...(it.command ? [command(it.command)] : []))));
}

function memberCard(member) {
  const { memory_bytes: used, memory_limit_bytes: limit } = member;
  const role = member.role === "leader" ? "★ leader" : member.role;
  const about = [`member ${member.id}`];
  if (member.name !== member.address) about.push(member.address);
  if (member.version) about.push(`v${member.version}`, age(member.uptime_seconds));
  const share = limit ? [html("div", { style: `width: ${Math.min(used / limit, 1) * 100}%` })] : [];
  const owners = { ...member.memory_pool_bytes, unaccounted: member.memory_unaccounted_bytes };
  const pools = Object.entries(owners).filter(([, held]) => held !== null)
    .map(([name, held]) => row(small(name), small(bytes(held))));
  return html("article", { class: `card member ${member.role} ${member.state}` },
    row(html("h3", {}, key(styleOf(member.address)), member.name),
      html("span", { class: "role" }, role)),
    row(small(about.join(" · ")),
      sign(STATES[member.state] ?? "warning", member.state.replace("_", " "))),
    html("dl", {},
      fact("Requests/s", count(member.requests_per_second)),
      fact("Clients", count(member.clients)),
      fact("Lag", count(member.lag_entries)),
      fact("Unapplied", count(member.apply_lag_entries))),
    row(small("Process memory"), small(limit ? `${bytes(used)} of ${bytes(limit)}` : bytes(used))),
    html("div", { class: "bar" }, ...share),
    html("div", { class: "pools" }, ...pools));
}

function showAnswers(state) {
  const needed = state.memory_needed_bytes;
  const parts = ["data", "log", "buffers"].map((part) => `${part} ${bytes(needed[part])}`);
  const gone = state.members.filter((member) => state.voters_gone.includes(member.id));
  const restart = state.may_restart
    ? [sign("ok", "Yes"), ", one at a time"]
    : [sign("warning", "No"), `, ${state.restart_obstacle}`];
  show("answers", [
    fact("Is it safe to restart a node?", ...restart),
    fact("Are any voters unreachable?",
      gone.map((it) => `Member ${it.id} (${it.address})`).join(", ") || "No"),
    fact("How much memory does a node need?", `${bytes(needed.total)}: ${parts.join(", ")}`),
    ...(state.cold_start ? [fact("What would a cold start load?", state.cold_start)] : []),
    fact("How do I take a backup?", state.backup ? command(state.backup) : "–"),
  ]);
}

function remember(state, now) {
  for (const columns of state.history) {
    const { address, name } = state.members.find((member) => member.id === columns.id);
    columns.hit_percent = columns.hits.map((hits, at) => hitPercent(hits, columns.misses[at]));
    histories.set(`${state.cluster} ${columns.id}`, { address, name, columns, at: now });
  }
  for (const [id, { at }] of histories) if (now - at > SPAN_MS_MAX) histories.delete(id);
}

function showCharts() {
  if (!last) return;
  const all = [...histories.values()];
  const agesOf = ({ columns, at }) => columns.age_ms.map((ageMs) => ageMs + last.at - at);
  const oldest = Math.max(1, ...all.map((history) => agesOf(history)[0]));
  const spanMs = Math.min(Math.ceil(oldest / 60000) * 60000, SPAN_MS_MAX);
  const elections = last.state.events.filter((it) => it.tone === "election").map((it) => it.age_ms);
  for (const chart of CHARTS) {
    const lines = all.map((history) => ({
      style: styleOf(history.address),
      points: agesOf(history)
        .map((ageMs, at) => [ageMs, history.columns[chart.column][at]])
        .filter(([ageMs, value]) => value !== null && ageMs <= spanMs),
    }));
    const width = document.getElementById(chart.column).clientWidth;
    show(chart.column, [plot(chart, lines, elections, spanMs, width)]);
  }
  const names = new Map(all.map(({ address, name }) => [address, name]));
  const keys = [...names].map(([address, name]) => html("span", {}, key(styleOf(address)), name));
  show("legend", [...keys, html("span", {}, "★ election")]);
}

function showOffline(reason) {
  const others = last?.state.members.filter((it) => it.http_port && it.id !== last.state.asked);
  const links = (others ?? []).map(pageLink);
  const since = last ? `Last updated at ${new Date(last.at).toLocaleTimeString()}. ` : "";
  const advice = `${since}Retrying automatically.${links.length ? " Other nodes:" : ""}`;
  document.title = "? Mayfly";
  show("offline", [notice("critical", reason, advice, ...links)]);
}

function showState(state) {
  last = { state, at: Date.now() };
  remember(state, last.at);
  show("offline", []);
  showSummary(state);
  showImports(state);
  showShards(state);
  show("members", state.members.map(memberCard));
  showCharts();
  showCache(state);
  show("events", state.events.map(({ tone, text, age_ms }) =>
    html("li", {}, sign(tone), html("span", {}, text),
      html("time", {}, `${age(age_ms / 1000)} ago`))));
  showAnswers(state);
}

function get(path) {
  // A relative URL would inherit any credentials in the page's URL, which fetch rejects.
  const url = new URL(path, location.origin + location.pathname);
  return fetch(url, { signal: AbortSignal.timeout(6000) });
}

async function fetchStatus() {
  try {
    const response = await get("status");
    if (response.ok) return await response.json();
    showOffline(`This node returned an error: ${await response.text()}`);
  } catch {
    showOffline("This node is not responding.");
  }
  return null;
}

async function poll() {
  // Skip polling while the page is hidden, so that it puts no load on the cluster.
  const state = document.hidden && last ? null : await fetchStatus();
  setTimeout(poll, 1000);
  if (state) showState(state);
}

// Polls a path that needs more permissions than the status.
async function pollGuarded(path, showContent, showRefusal) {
  try {
    const response = document.hidden ? null : await get(path);
    if (response?.ok) showContent(await response.json());
    else if (response && response.status < 500) showRefusal(await response.text());
  } catch {
    // The status poll reports that the node is not responding.
  }
  setTimeout(pollGuarded, 1000, path, showContent, showRefusal);
}

show("charts", CHARTS.map(({ column, title, note }) =>
  html("figure", { class: "card" }, html("figcaption", {}, `${title} `, small(note)),
    html("div", { id: column }))));
addEventListener("resize", showCharts);
poll();
pollGuarded("keys", showKeys, hideKeys);
pollGuarded("prefixes", showPrefixes, hidePrefixes);
pollGuarded("activity", showActivity, hideActivity);
