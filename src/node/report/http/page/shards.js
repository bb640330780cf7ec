// The shards and their migrations. A cluster that is not sharded shows none of this.

const SLOT_COUNT = 16384;
const STAGES = { queued: "queued", copying: "copying", frozen: "handing over",
  handed_over: "handed over" };

// Where a set of slots, such as "0-99,200", lies among all slots.
function slotBar(ranges) {
  const marks = ranges.split(",").filter(Boolean).map((range) => {
    const [first, last = first] = range.split("-").map(Number);
    return `M${first} 0h${last - first + 1}v1H${first}z`;
  });
  const size = { viewBox: `0 0 ${SLOT_COUNT} 1`, preserveAspectRatio: "none" };
  return svg("svg", { class: "bar slots", "aria-hidden": true, ...size },
    svg("path", { d: marks.join("") }));
}

const slotRow = ({ slots, slot_ranges: ranges }) =>
  row(html("small", { class: "ranges", title: ranges }, ranges.replaceAll(",", ", ")),
    small(`${slots} slots`));

function nodeLine(member) {
  const { name, role, state, memory_bytes: used, http_port: port } = member;
  return row(
    html("span", {}, port ? pageLink(member, name) : name, role === "leader" ? " ★" : "",
      small(member.zone ? ` ${member.zone}` : "")),
    html("span", {}, small(used === null ? "" : `${bytes(used)} `),
      sign(STATES[state] ?? "warning", state.replace("_", " "))));
}

function shardCard(shard, own) {
  const { status } = shard;
  const isMember = !status || shard.phase === "member";
  const verdict = status ? sign(shard.health, isMember ? shard.health : shard.phase)
    : sign("critical", "no answer");
  const figures = status && html("dl", {},
    fact("Requests/s", count(status.requests_per_second)),
    fact("Keys", count(status.keys)),
    fact("Data", bytes(status.data_bytes)),
    fact("Full", percent(status.cache.full_percent)));
  const nodes = status ? status.members.map(nodeLine) : shard.addresses.map((it) => row(small(it)));
  return html("article", { class: `card shard ${status ? "" : "gone"}` },
    row(html("h3", {}, `Shard ${shard.name} `, small(shard.name === own ? "this node" : "")),
      verdict),
    slotRow(shard), slotBar(shard.slot_ranges), figures || html("dl", {}), ...nodes);
}

function migrationCard(job) {
  const isCopied = job.stage === "frozen" || job.stage === "handed_over";
  const share = isCopied ? 1 : job.keys / job.keys_total || 0;
  const copied = !job.bytes ? "Nothing copied yet"
    : `${count(job.keys)} of ${count(job.keys_total)} keys · ${bytes(job.bytes)}`;
  return html("article", { class: "card shard" },
    row(html("h3", {}, `Shard ${job.source} → shard ${job.target}`),
      html("span", { class: "role" }, STAGES[job.stage] ?? job.stage)),
    slotRow(job),
    row(small(copied), small(percent(100 * share))),
    html("div", { class: "bar" }, html("div", { style: `width: ${100 * share}%` })));
}

function showShards({ shard: own, shards = [], migrations = [] }) {
  document.getElementById("sharded").hidden = !shards.length;
  document.getElementById("moving").hidden = !migrations.length;
  show("shards", shards.map((shard) => shardCard(shard, own)));
  show("migrations", migrations.map(migrationCard));
  for (const scope of document.querySelectorAll(".scope")) {
    reconcile(scope, own ? [small(` of shard ${own}`)] : []);
  }
}
