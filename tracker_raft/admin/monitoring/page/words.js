// Numbers and states in words. Pure: nothing here knows the page.

/** Bytes in powers of 1000, as the command line shows them: "1.5 GB". */
export function size(bytes) {
  if (bytes === 1) return "1 byte";
  const units = ["bytes", "kB", "MB", "GB", "TB", "PB"];
  let unit = 0;
  for (; bytes >= 1000 && unit < units.length - 1; unit += 1) bytes /= 1000;
  return `${bytes.toFixed(unit ? 1 : 0)} ${units[unit]}`;
}

/** A duration in its largest unit: "45 s", "3 min", "2 days". */
export function duration(seconds) {
  if (seconds < 90) return `${Math.round(seconds)} s`;
  if (seconds < 5400) return `${Math.round(seconds / 60)} min`;
  if (seconds < 129600) return `${Math.round(seconds / 3600)} h`;
  return `${Math.round(seconds / 86400)} days`;
}

export function count(number, one, several = `${one}s`) {
  return `${number.toLocaleString("en")} ${number === 1 ? one : several}`;
}

/** "Published 2025-03-01 12:00:05 UTC by alice"; empty for a version that does not say. */
export function publication({ published_ms: ms, publisher }) {
  if (!ms) return "";
  return `Published ${utc(ms)}${publisher ? ` by ${publisher}` : ""}`;
}

function utc(ms) {
  return `${new Date(ms).toISOString().slice(0, 19).replace("T", " ")} UTC`;
}

/** The hosts of a placement: "8 of 12 hosts ready, 1 failed, 3 fetching at 1.2 GB/s". */
export function rollout(placement) {
  const { version, bound, has, failed, restarting = 0, switching = 0, queued = 0, rate_bytes_s: rate } = placement;
  const waiting = placement.waiting - queued;
  const fetching = placement.fetching - switching;
  const gone = placement.gone - restarting;
  const missing = placement.unassigned;
  const others = Object.entries({ failed, gone, missing, restarting, switching, queued, waiting, fetching });
  const hosts = others.reduce((sum, [, some]) => sum + some, has);
  if (version === null && !bound) return "no version has this name yet";
  if (!hosts) return "no host matches";
  return [
    `${has.toLocaleString("en")} of ${count(hosts, "host")} ready`,
    ...others.filter(([, some]) => some > 0).map(([state, some]) => `${some.toLocaleString("en")} ${state}`),
  ].join(", ") + (fetching && rate ? ` at ${size(rate)}/s` : "");
}

/** The settings of a placement that `hosts` hosts match: "1 host switches at a time, ends in 2 h". */
export function terms({ copies, unassigned, at_once: atOnce, at_once_percent: percent, soak_ms: soak, ttl_ms: left }, hosts) {
  return [
    atOnce && `${count(atOnce, "host switches", "hosts switch")} at a time`,
    percent && `${percent} % of the hosts switch at a time`,
    soak !== undefined && `a soak of ${soak / 1000} s`,
    copies && `${count(copies, "copy", "copies")} wanted`,
    unassigned && count(hosts, "host matches", "hosts match"),
    left && `ends in ${duration(left / 1000)}`,
  ].filter(Boolean).join(", ");
}

/** What the hosts of a placement run: "3 hosts run v2, 1 host is down, the last good version is v2". */
export function versions({ runs = [], down, skipped, last_good: good }) {
  return [
    ...runs.map(({ version, hosts }) => `${count(hosts, "host runs", "hosts run")} v${version}`),
    down && `${count(down, "host is", "hosts are")} down`,
    skipped && `${count(skipped, "host is", "hosts are")} skipped`,
    good && `the last good version is v${good}`,
  ].filter(Boolean).join(", ");
}

/** What a host runs: "(runs v2, 3 releases behind)", or "(down, ran v2, retries by itself)". */
export function running({ state, runs, behind, down, skipped, retries, presence, programs = [], left = [] }) {
  const text = [
    down && "down",
    runs && `${presence === "absent" ? "has" : down || state === "gone" ? "ran" : "runs"} v${runs}`,
    behind && `${count(behind, "release")} behind`,
    skipped && "skipped",
    retries && "retries by itself",
    presence && presence !== "serving" && `server ${presence}`,
    programs.length && `programs: ${programs.join(", ")}`,
    left.length && `left: ${left.join(", ")}`,
  ].filter(Boolean).join(", ");
  return text && `(${text})`;
}

/** One line of a history: "v3 halted, released 2025-03-01 12:00:05 UTC by alice; failed on gpu3: no room". */
export function release({ version, state, time_ms: ms, by, back, host, message }) {
  const origin = [ms && utc(ms), by && `by ${by}`].filter(Boolean).join(" ");
  return [
    `v${version} ${state.replace("_", " ")}`,
    back && "a rollback",
    origin && `released ${origin}`,
  ].filter(Boolean).join(", ") + (host ? `; failed on ${host}${message ? `: ${message}` : ""}` : "");
}

export function mark({ state, restarting }) {
  if (restarting) return "○";
  return { has: "●", fetching: "◐", waiting: "○", failed: "✕", gone: "✕" }[state];
}

/** The rest of a sentence that begins with the name of a host of `placement`. */
export function progress(host, { status, failure, fetch_only: onlyFetches }) {
  const { state, switch: step, percent, rate_bytes_s: rate, message, previous, switching_ms: time } = host;
  if (host.restarting) return "is restarting, and the release waits for it";
  if (host.presence === "absent" && state === "waiting" && step === "queued") {
    return "has fetched it, and takes it once a server has proved it";
  }
  if (host.presence === "crashing" && !step && state !== "gone" && state !== "failed") return "is in a crash loop";
  const why = message ? `: ${message}` : "";
  const isStopped = status === "halted" || (status === "blocked" && failure);
  return {
    "waiting queued": isStopped ? "has fetched it, but will not switch" : "has fetched it, and waits for its turn",
    "fetching switching": time === undefined ? "is switching" : `has been switching for ${duration(time / 1000)}`,
    "failed returning": `failed to switch${previous ? `, and is returning to v${previous}` : ""}${why}`,
    "failed failed": `failed to switch${why}`,
    "gone failed": `failed to switch, and is gone${why}`,
  }[`${state} ${step}`] ?? {
    gone: "is gone",
    has: onlyFetches ? "has fetched it" : "is ready",
    fetching: `is fetching it, ${percent} %${rate ? ` at ${size(rate)}/s` : ""}`,
    waiting: "has not started",
    failed: `cannot fetch it${why}`,
  }[state];
}

/** Who has the newest version, in words: "2 have it, 1 is fetching, 3 have an older version". */
export function holders({ seeders, leechers, lacking }) {
  const older = lacking.filter((peer) => !peer.fetches).length;
  const have = (number) => `${number.toLocaleString("en")} ${number === 1 ? "has" : "have"}`;
  return [
    seeders ? `${have(seeders)} it` : "no seeder",
    leechers && `${leechers.toLocaleString("en")} fetching`,
    older && `${have(older)} an older version`,
  ].filter(Boolean).join(", ");
}
