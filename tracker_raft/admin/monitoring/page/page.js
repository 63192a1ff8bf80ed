// The page: what one tracker reports of the cluster, as it changes.

import { fill, part, repeat, shown } from "./dom.js";
import { Live } from "./live.js";
import { count, duration, holders, mark, progress, publication, release, rollout, running, size, terms, versions } from "./words.js";

const SECONDS = 120; // drawn
const EVENTS = 50; // of the trackers and the audit trail; those of rollouts come on top
const body = document.body;
const history = []; // {rate, changed} a second, the oldest first
let last = null;

new Live({
  stats(stats) {
    drawSummary(stats);
    drawHosts(stats);
    drawEvents(stats);
    body.classList.toggle("fleet-only", Boolean(stats.fleet_only));
    if (stats.fleet_only) return; // readers and publishers see no more
    repeat(part(body, "members"), "member", stats.members, (one) => one.node, (card, one) =>
      drawMember(card, one, stats));
    drawRate(stats);
    drawFiles(stats);
  },
  lost() {
    fill(body, { source: "connection lost, trying the next tracker" });
  },
});

function drawSummary({ cluster, node, software, verdict, warnings }) {
  part(body, "verdict").parentElement.className = verdict.severity;
  document.title = shown(`${verdict.text} · ${cluster}`);
  fill(body, {
    cluster: `${cluster},`,
    source: `as seen by ${node}`,
    verdict: verdict.text,
    advice: verdict.advice,
    software: `p2p-cluster ${software ?? ""}`,
  });
  repeat(part(body, "warnings"), "line", warnings, (one) => one.text, (line, one) => {
    line.className = one.severity;
    fill(line, { text: one.text });
  });
}

function drawMember(card, member, { leader, election }) {
  const leads = member.node === leader;
  card.className = `card ${leads ? "leader" : ""} ${member.linked ? "" : "lost"}`;
  let state = leads && election ? `elected ${duration(election.ago_ms / 1000)} ago${election.because ?? ""}` : "";
  if (!member.linked) state = member.refused ?? member.endpoint;
  fill(card, { node: member.node, role: member.linked ? member.role ?? "" : "no answer", state });
  if (member.uptime_ms === null) return;
  fill(card, {
    lag: member.lag ? count(member.lag, "entry", "entries") : "none",
    free: size(member.free_bytes),
    sync: member.sync_ms ? `${member.sync_ms} ms` : "< 1 ms",
    clients: member.clients.toLocaleString("en"),
    uptime: duration(member.uptime_ms / 1000),
  });
}

function drawRate({ commit, leader }) {
  const now = performance.now();
  if (last && now - last.at < 500) return; // sent early, because something happened
  if (last) {
    const rate = Math.max(0, commit - last.commit) / ((now - last.at) / 1000);
    history.push({ rate, changed: leader !== null && leader !== last.leader });
    history.splice(0, history.length - SECONDS);
  }
  last = { commit, leader: leader ?? last?.leader, at: now };
  const most = Math.max(0, ...history.map((one) => one.rate));
  const x = (index) => SECONDS - history.length + index;
  const y = ({ rate }) => 38 - (rate / Math.max(most, 10)) * 34;
  const line = history.map((one, index) => `${x(index)} ${y(one)}`).join("L");
  const marks = history.flatMap((one, index) => (one.changed ? [`M${x(index)} 0V40`] : []));
  part(body, "rate-line").setAttribute("d", line && `M${line}`);
  part(body, "rate-area").setAttribute("d", line && `M${x(0)} 40L${line}L${SECONDS - 1} 40Z`);
  part(body, "changes-of-leader").setAttribute("d", marks.join(""));
  fill(body, {
    rate: Math.round(history.at(-1)?.rate ?? 0).toLocaleString("en"),
    "rate-range": `now, peak ${Math.round(most).toLocaleString("en")}`,
  });
}

function drawHosts({ hosts, placements, agents }) {
  part(body, "hosts-part").hidden = !placements.length && !agents.length;
  if (!hosts) return; // a tracker that has just started has not seen all of them
  const { live, gone, left = 0, complete, incomplete } = hosts;
  const all = complete + incomplete;
  const number = (some) => some.toLocaleString("en");
  let note = all > placements.length ? `${number(all)} references are placed, ${number(incomplete)} incomplete.` : "";
  if (!all) note = "Nothing is placed yet. To roll out a name, run: p2p-cluster place NAME";
  fill(body, {
    "placements-note": note,
    "agents-title": `${count(live, "host")} online` + (gone ? `, ${number(gone)} gone` : ""),
    "agents-more": agents.length < live + gone + left ? "To list all hosts, run: p2p-cluster agents" : "",
  });
  const key = (one) => `${one.name} ${one.on}`; // older trackers list each placement
  repeat(part(body, "placements"), "placement", placements, key, drawPlacement);
  repeat(part(body, "agents"), "agent", agents, (one) => one.peer, (row, one) => {
    const seen = `${duration(one.seen_ms / 1000)} ago`;
    row.className = one.left ? "left" : one.state;
    fill(row, {
      host: one.host,
      labels: one.labels.replaceAll(",", ", "),
      store: size(one.store_bytes) + (one.store_limit_bytes ? ` of ${size(one.store_limit_bytes)}` : ""),
      seen: one.state === "gone" ? `${one.left ? "retired" : "gone"}, ${seen}` : seen,
    });
  });
}

function drawPlacement(row, placement) {
  const { name, status = "", version, bytes, hosts, has, fetching, waiting, failed, gone } = placement;
  const { cure, releases = [], releases_more: older } = placement;
  const label = version === null ? (placement.bound ? " from its origin" : "") : ` v${version}`;
  const selector = placement.on.replaceAll(",", ", ");
  const all = has + fetching + waiting + failed + gone;
  // Open it once when it needs attention. After that, the reader decides.
  const isTroubled = Boolean(placement.failure);
  if (isTroubled && row.dataset.status !== status) row.querySelector("details").open = true;
  row.dataset.status = status;
  row.className = status === "blocked" && isTroubled ? "blocked halted" : status;
  // Hosts that switch have fetched everything, so then the bar counts those that are ready.
  const switches = placement.queued || placement.switching || placement.failure?.switch;
  part(row, "done").value = switches ? (100 * has) / Math.max(all - gone, 1) : placement.percent;
  fill(row, {
    name: placement.label ?? name,
    status,
    version: label + (selector && ` on ${selector}`) + (placement.fetch_only ? ", preheat" : ""),
    size: bytes === null ? "" : size(bytes),
    who: rollout(placement),
    where: [versions(placement), terms(placement, all)].filter(Boolean).join(", "),
    more: hosts.length < all ? "To list all hosts, run: p2p-cluster rollout NAME" : "",
    cure: cure ? `${cure}.` : "",
    "releases-more": older ? "To list earlier releases, run: p2p-cluster rollout NAME --history" : "",
  });
  part(row, "history").hidden = !releases.length;
  repeat(part(row, "releases"), "line", releases, (one) => one.number, (line, one) => {
    line.className = one.state;
    fill(line, { text: release(one) });
  });
  repeat(part(row, "hosts"), "peer", hosts, (one) => one.peer, (line, one) => {
    line.className = one.restarting ? "restarting" : one.state;
    fill(line, {
      mark: mark(one),
      host: one.host,
      has: progress(one, placement),
      address: running(one),
    });
  });
}

function drawMirrors({ agents, bytes, refusals }) {
  const words = new Map([["store", "the hosts' own stores"], ["hub", "the Hugging Face Hub"]]);
  const lines = [
    ...Object.entries(bytes).map(([from, n]) => `${size(n)} from ${words.get(from) ?? from}`),
    ...Object.entries(refusals).map(([why, n]) => `${count(n, "refusal")}: ${why.replace("_", " ")}`),
  ];
  part(body, "mirrors-part").hidden = !agents;
  fill(body, { "mirrors-note": `Counted by ${count(agents, "agent")}, each since its start.` });
  repeat(part(body, "mirrors"), "line", lines, (one) => one, (line, text) => fill(line, { text }));
}

function drawFiles({ swarms, counts, unseeded, mirrors }) {
  if (mirrors) drawMirrors(mirrors);
  const names = count(counts.files, "name");
  fill(body, {
    "files-note": counts.files
      ? `${names} published.${swarms.length && swarms.length < counts.files ? " The busiest are listed." : ""}`
      : "Nothing is published yet. To share a file, run: p2p-cluster share PATH",
  });
  repeat(part(body, "swarms"), "swarm", swarms, (one) => one.name, drawSwarm);
  const more = (unseeded.count ?? 0) - unseeded.names.length;
  part(body, "unseeded-part").hidden = !unseeded.count;
  fill(body, { "unseeded-more": more > 0 ? `and ${more.toLocaleString("en")} more` : "" });
  repeat(part(body, "unseeded"), "line", unseeded.names, (one) => one, (line, name) =>
    fill(line, { text: name }));
}

function drawSwarm(row, swarm) {
  row.className = swarm.seeders ? "" : "nobody";
  fill(row, {
    name: swarm.name,
    version: ` v${swarm.version}`,
    size: size(swarm.bytes),
    who: holders(swarm),
    content: swarm.content,
    about: publication(swarm),
    more: swarm.lacking_more ? "and others" : "",
  });
  repeat(part(row, "meta"), "line", Object.entries(swarm.meta ?? {}), ([key]) => key, (line, [key, value]) =>
    fill(line, { text: `${key}=${value}` }));
  const peers = [...swarm.seeding, ...swarm.lacking];
  const state = (peer) => (peer.has === swarm.version ? "has" : peer.fetches ? "gets" : "old");
  const dots = peers.map((peer) => {
    const dot = document.createElement("i");
    dot.className = state(peer);
    return dot;
  });
  part(row, "dots").replaceChildren(...dots);
  repeat(part(row, "peers"), "peer", peers, (one) => one.peer, (line, one) => {
    const old = one.has === null ? "" : `, and has v${one.has}`;
    fill(line, {
      mark: { has: "●", gets: "◐", old: "○" }[state(one)],
      host: hostOf(one.peer),
      has: { has: "has it", gets: `is fetching it${old}`, old: `still has v${one.has}` }[state(one)],
      address: [one.address, one.zone && `zone ${one.zone}`].filter(Boolean).join(", "),
    });
  });
}

/** A peer is called HOST-PID-RANDOM.KEY unless its owner chose another name. */
function hostOf(peer) {
  return peer.replace(/\.[0-9a-f]{16}$/, "").replace(/-\d+-[0-9a-f]{8}$/, "");
}

function drawEvents({ events = [], actions = [], rollout_events: switches = [], time_ms: now }) {
  const newestFirst = (one, other) => other.at - one.at;
  const others = [
    ...events.map((one) => ({ at: one.time_ms, text: one.text, kind: one.kind })),
    ...actions.filter((one) => !one.repeated).map((one) => ({ at: now - one.ago_ms, text: one.text, kind: "action" })),
  ];
  const both = [
    ...switches.map((one) => ({ at: now - one.ago_ms, text: one.text, kind: one.kind })),
    ...others.sort(newestFirst).slice(0, EVENTS),
  ].sort(newestFirst);
  part(body, "events-note").hidden = both.length > 0;
  const key = (one) => `${one.kind} ${one.text}`;
  repeat(part(body, "events"), "event", both, key, (line, one) => {
    const at = new Date(one.at);
    line.className = one.kind;
    part(line, "time").dateTime = at.toISOString();
    fill(line, { time: at.toLocaleTimeString("en-GB"), text: one.text });
  });
}
