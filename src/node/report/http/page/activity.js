// biome-ignore-all lint/correctness/noUnusedVariables: the page's scripts share one scope.
// What the cluster is busy with: imports, clients and slow commands.

// The client names of the commands that load data through the client port.
const TOOLS = new Map([["mayfly-import", "An import"], ["mayfly-restore", "A restore"]]);

function importNotice({ state, shard, source, read_bytes, total_bytes, commands, is_read_only }) {
  const total = total_bytes ? ` of ${bytes(total_bytes)}` : "";
  const progress = {
    connecting: "Connecting to the source.",
    loading: `Loading its snapshot: ${bytes(read_bytes)}${total}.`,
    following: `Following its writes: ${count(commands)} commands applied.`,
    complete: "All data has arrived.",
  };
  return notice("note", `${shard ? `Shard ${shard} is importing` : "Importing"} from ${source}`,
    progress[state] ?? state, is_read_only ? " Clients cannot write until the cut-over." : "");
}

// A failed import is among the warnings.
const showImports = ({ imports }) =>
  show("imports", imports.filter((it) => it.state !== "failed").map(importNotice));

function showList(id, items, { needs, empty, headings, cells }) {
  const hidden = `Hidden: log in as an ACL user who may ${needs}.`;
  show(id, [items?.length ? table(headings, items.map(cells)) : remark(items ? empty : hidden)]);
}

function showActivity({ hot_keys, clients, slow_log, missing }) {
  const described = (text, about) => html("div", {}, code(text), remark(about));
  showHottest({ sampled: hot_keys ?? [] });
  showList("clients", clients, {
    needs: "run CLIENT LIST",
    empty: "No client sent a request in the last few seconds.",
    headings: ["Client", "Requests/s"],
    cells: (it) => [described(`${it.name} ${it.address}`, `user ${it.user} on ${it.node}`),
      count(it.requests_per_second)],
  });
  showList("slow", slow_log, {
    needs: "see key names and run SLOWLOG GET",
    empty: "No command has exceeded slowlog-log-slower-than.",
    headings: ["Command", "Took", "Age"],
    cells: (it) => [
      described(`${it.command.toUpperCase().replace("|", " ")} ${it.key}`,
        `from ${it.client} on ${it.node}`),
      micros(it.micros), age(it.age_seconds)],
  });
  show("tools", [...TOOLS].flatMap(([name, title]) => {
    const tool = clients?.find((it) => it.name === name);
    return tool ? [notice("note", `${title} is running`, `Its client is ${tool.address}.`)] : [];
  }));
  const gap = notice("note", `The lists below may lack the clients of ${missing.join(", ")}`,
    "A node reports them if it is reachable and lets masteruser see them.");
  show("missing", missing.length ? [gap] : []);
}

function hideActivity(refusal) {
  for (const id of ["clients", "slow"]) show(id, [remark(refusal)]);
  for (const id of ["tools", "missing"]) show(id, []);
}
