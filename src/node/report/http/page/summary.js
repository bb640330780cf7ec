// biome-ignore-all lint/correctness/noUnusedVariables: the page's scripts share one scope.
// The verdict, the totals, the advice and the facts. They cover all shards, and come from the same
// model as the output of `mayfly status`.

const VERDICTS = {
  ok: "The cluster is healthy",
  warning: "The cluster needs attention",
  critical: "The cluster has a critical problem",
};

const capitalized = (text) => text[0].toUpperCase() + text.slice(1);

function showVerdict(tone, verdict, detail, title) {
  document.title = `${SIGNS[tone]} ${title} · Mayfly`;
  show("verdict", [sign(tone), html("div", {}, html("h1", {}, verdict), html("p", {}, detail))]);
}

function showHealth({ health, summary, shards, term }) {
  const { flush_alarm: alarm, leadership, members_up: up, members } = summary;
  const isFlushOnly = alarm && health === "ok";
  const details = [capitalized(leadership), ...(shards ? [] : [`term ${term}`])];
  if (alarm) details.push(isFlushOnly ? "no other problems" : alarm);
  showVerdict(isFlushOnly ? "warning" : health, isFlushOnly ? capitalized(alarm) : VERDICTS[health],
    details.join(" · "), `${isFlushOnly ? "flushed" : health} ${up}/${members}`);
}

function showTotals({ summary, shards, keys, data_bytes, backup_age_seconds: backupAge }) {
  show("totals", [
    fact("Members up", `${summary.members_up} of ${summary.members}`),
    fact("Requests/s", count(summary.requests_per_second)),
    fact("Keys", count(keys)),
    fact("Data", bytes(data_bytes)),
    fact(shards ? "Fullest shard" : "Full", percent(summary.full_percent)),
    fact("Write p99", micros(summary.write_p99_micros)),
    fact("Read p99", micros(summary.read_p99_micros)),
    fact("Last backup", backupAge === null ? "None" : `${age(backupAge)} ago`),
  ]);
}

function advise(steps) {
  const parts = steps.flatMap((it) => [it.advice, ...(it.command ? [command(it.command)] : [])]);
  const hint = small("If needed, add your certificates and export REDISCLI_AUTH.");
  return parts.length > 1 ? [...parts, hint] : parts;
}

function flushNotice({ shard, time_ms, age_seconds, text, advice, command, is_alarming }) {
  const when = `${new Date(time_ms).toLocaleString()}, ${age(age_seconds)} ago`;
  const title = `${shard === null ? "" : `Shard ${shard}: `}Flushed ${text}. The flush was at ${when}`;
  const step = { advice: capitalized(advice) + (command ? ":" : "."), command };
  return keyed(`${shard} ${time_ms}`,
    notice(is_alarming ? "warning" : "note", title, ...advise([step])));
}

const warningNotice = (it) => keyed(`${it.condition} ${it.command}`,
  notice(it.severity, it.text, ...advise([it, ...it.steps])));

function showSummary(state) {
  const asked = state.members.find((member) => member.id === state.asked);
  const cluster = state.cluster ? `cluster ${state.cluster.slice(0, 8)}` : "no cluster";
  const where = `${asked?.name}${state.shard ? ` in shard ${state.shard}` : ""}`;
  show("origin", [html("span", {}, `${cluster} · level ${state.level} · viewed from ${where}`)]);
  showHealth(state);
  showTotals(state);
  show("flushes", state.flushes.map(flushNotice));
  show("warnings", state.warnings.map(warningNotice));
  const line = (text) => (text.startsWith("mayfly ") ? command(text) : html("p", {}, text));
  show("answers", state.facts.map(({ name, text }) => fact(name, ...text.split("\n").map(line))));
}
