// Polls the node for the cluster status once a second, and renders it.

// A hidden page needs only the health, for its title.
const [POLL_MS, HIDDEN_POLL_MS] = [1000, 4000];

const STATES = { up: "ok", gone: "critical", quorum_lost: "critical", wrong: "critical" };

// Keyed by cluster and member. A departed member's lines stay until they scroll off the charts.
const histories = new Map();
// Keyed by address, so that a restarted node keeps its colour.
const styles = new Map();
let last = null;
let polledAt = 0;

function styleOf(address) {
  if (!styles.has(address)) styles.set(address, styles.size);
  return styles.get(address);
}

const pageLink = ({ address, http_port }, text) =>
  html("a", { href: `http://${address.replace(/\d+$/, http_port)}/` }, text);

function memberCard(member) {
  const { memory_bytes: used, memory_limit_bytes: limit } = member;
  const role = member.role === "leader" ? "★ leader" : member.role;
  const about = [`member ${member.id}`];
  if (member.name !== member.address) about.push(member.address);
  if (member.zone) about.push(`zone ${member.zone}`);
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
  const { shards, shard: own, asked } = last?.state ?? {};
  const groups = shards ?? [{ status: last?.state }];
  const links = groups.flatMap(({ name: shard, status }) => (status?.members ?? [])
    .filter((it) => it.http_port && (shard !== own || it.id !== asked))
    .map((it) => pageLink(it, shard ? `${it.name} (shard ${shard})` : it.name)));
  const since = last ? `Last updated at ${new Date(last.at).toLocaleTimeString()}. ` : "";
  const advice = `${since}Retrying automatically.${links.length ? " Other nodes:" : ""}`;
  showVerdict("critical", "The status is unknown", reason, "unknown");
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
    html("li", { "data-key": text }, sign(tone), html("span", {}, text),
      html("time", {}, `${age(age_ms / 1000)} ago`))));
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
  const isDue = !document.hidden || Date.now() - polledAt >= HIDDEN_POLL_MS;
  if (isDue) polledAt = Date.now();
  const state = isDue ? await fetchStatus() : null;
  setTimeout(poll, POLL_MS);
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
  setTimeout(pollGuarded, POLL_MS, path, showContent, showRefusal);
}

show("charts", CHARTS.map(({ column, title, note }) =>
  html("figure", { class: "card" }, html("figcaption", {}, `${title} `, small(note)),
    html("div", { id: column }))));
addEventListener("resize", showCharts);
poll();
pollGuarded("keys", showKeys, hideKeys);
pollGuarded("prefixes", showPrefixes, hidePrefixes);
pollGuarded("activity", showActivity, hideActivity);
