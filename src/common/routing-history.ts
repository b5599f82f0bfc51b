/**
 * The routing layouts that gateways have used (rule GW2 in docs/protocol.md). A layout determines the home cell of every
 * span. Gateways name theirs in each export, and read those of all gateways back from the nodes, so the history
 * survives the restart of a gateway. It is kept only in memory, so each node also reports since when it is complete.
 */

/** On an export, the gateway's layout. In a node's response, the result of `RoutingHistory.format`. */
export const routingHeader = 'quorate-routing';

/** The layout of a gateway that names none, because it serves a single cluster. */
export const unknownLayout = 'unknown';
/** With `maxLayouts`, this keeps the history within the 16 KiB that a gateway allows for response headers. */
const layoutPattern = /^[\w.:=,-]{1,1400}$/;
const maxLayouts = 8;

/** Returns the `knownFromMs` of a formatted history, or Infinity if a response has none. */
export const parseKnownFromMs = (formatted: string): number => Number(/^\d+(?= |$)/.exec(formatted)?.[0] ?? Infinity);

export class RoutingHistory {
  /** On a node, the time before which layouts may be missing: its start, or 0 if its cluster was empty then. */
  knownFromMs = 0;
  readonly #lastUsedMsByLayout = new Map<string, number>();

  /** Wall-clock times. */
  get lastUsedMsByLayout(): ReadonlyMap<string, number> {
    return this.#lastUsedMsByLayout;
  }

  record(name: string | undefined, usedMs: number): void {
    const times = this.#lastUsedMsByLayout;
    const layout = name !== undefined && layoutPattern.test(name) ? name : unknownLayout;
    times.set(layout, Math.max(Math.floor(usedMs), times.get(layout) ?? 0));
    if (times.size <= maxLayouts) return;
    const [oldestLayout, oldestMs] = [...times]
      .filter(([other]) => other !== unknownLayout)
      .reduce((a, b) => (b[1] < a[1] ? b : a));
    times.delete(oldestLayout);
    this.record(unknownLayout, oldestMs);
  }

  format(): string {
    const items = Array.from(this.#lastUsedMsByLayout, ([layout, usedMs]) => `${layout}@${usedMs}`);
    return [Math.floor(this.knownFromMs), ...items].join(' ');
  }

  /** Adds the result of another history's `format`. */
  merge(formatted: string): void {
    for (const [, layout, usedMs] of formatted.matchAll(/(\S+)@(\d+)/g)) this.record(layout, Number(usedMs));
  }
}
