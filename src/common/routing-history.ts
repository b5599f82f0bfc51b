/**
 * The routing layouts that gateways have used (rule GW2 in docs/protocol.md). A layout determines the home cell of every
 * span. Gateways name theirs in each export, and read those of all gateways back from the nodes, so the history
 * survives the restart of a gateway. It is kept only in memory.
 */

/** On an export, the gateway's layout. On a node's status, the result of `RoutingHistory.format`. */
export const routingHeader = 'quorate-routing';

/** The layout of a gateway that names none, because it runs an earlier release or serves a single cluster. */
const unknownLayout = 'unknown';
/** With `maxLayouts`, this keeps the history within the 16 KiB that a gateway allows for response headers. */
const layoutPattern = /^[\w.:=,-]{1,1400}$/;
const maxLayouts = 8;

export class RoutingHistory {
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
    const [oldestLayout] = [...times].reduce((a, b) => (b[1] < a[1] ? b : a));
    times.delete(oldestLayout);
  }

  format(): string {
    return Array.from(this.#lastUsedMsByLayout, ([layout, usedMs]) => `${layout}@${usedMs}`).join(' ');
  }

  /** Adds the result of another history's `format`. */
  merge(formatted: string): void {
    for (const [, layout, usedMs] of formatted.matchAll(/(\S+)@(\d+)/g)) this.record(layout, Number(usedMs));
  }
}
