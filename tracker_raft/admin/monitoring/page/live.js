// Follows the cluster: one stream of events, from whichever tracker answers.
//
// Each document names the HTTP addresses of all trackers. When the stream ends, or nothing arrives
// for SILENT_MS, the next address is tried. So the page outlives the tracker that it came from.

const SILENT_MS = 3000; // a tracker sends a document every second
const PAUSE_MS = 250;

export class Live {
  #origins = [location.origin];
  #next = 0;
  #source = null;
  #silent = 0;
  #on;

  /** @param {{stats: function(object), lost: function()}} on what to call */
  constructor(on) {
    this.#on = on;
    this.#open();
  }

  #open() {
    const origin = this.#origins[this.#next];
    // A relative address keeps the secret of a link.
    const source = new EventSource(origin === location.origin ? "events" : `${origin}/events`);
    this.#source = source;
    this.#expectMore();
    source.onmessage = ({ data }) => {
      this.#expectMore();
      const stats = JSON.parse(data);
      this.#learn(origin, stats.members);
      this.#on.stats(stats);
    };
    source.onerror = () => this.#goOn(source);
  }

  #expectMore() {
    clearTimeout(this.#silent);
    const source = this.#source;
    this.#silent = setTimeout(() => this.#goOn(source), SILENT_MS);
  }

  #goOn(source) {
    if (source !== this.#source) return; // a late event of a stream that was given up
    clearTimeout(this.#silent);
    source.close();
    this.#source = null;
    this.#on.lost();
    this.#next = (this.#next + 1) % this.#origins.length;
    setTimeout(() => this.#open(), this.#next ? 0 : PAUSE_MS);
  }

  /** The tracker in use comes first. */
  #learn(origin, members) {
    if (location.protocol === "https:") return; // a link is valid at one tracker only
    const all = members.filter((member) => member.http).map((member) => `http://${member.http}`);
    const usable = all.filter((other) => other !== origin && URL.canParse(other));
    this.#origins = [origin, ...usable];
    this.#next = 0;
  }
}
