/** A simulated bank that sends traces to its own node as they occur, and develops small faults. */
import { minuteMs } from '../../src/common/units.ts';
import type { WatchedSpan } from '../../src/service/changes/watched-span.ts';
import { BankRound, type RoundOptions, roundStartMs } from '../../test/service/changes/bank-round.ts';
import { listHiddenFaults, type HiddenFault } from '../../test/service/changes/hidden-faults.ts';
import { toJsonExport } from '../../test/service/changes/span-export.ts';
import type { BankNode } from './bank-node.ts';

export const exportIntervalMs = 10_000;
/** Roughly the number of traces produced per export interval. */
const tracesPerExport = 50;
/** Traces are held back this long, because applications export a span only after it ends. */
const exportDelayMs = 2_000;

type Trace = readonly WatchedSpan[];

export interface BankOptions extends RoundOptions {
  readonly seed: number;
  /** How long ago the scenario began. The first export backfills this history. */
  readonly backfillMinutes: number;
  /** Receives each trace once it is stored, in scenario time. */
  readonly onStored?: (trace: Trace) => void;
}

export class Bank {
  readonly name: string;
  readonly faults: readonly HiddenFault[];
  readonly #node: BankNode;
  readonly #traces: Iterator<Trace, void>;
  readonly #onStored: BankOptions['onStored'];
  /** Offset from scenario time to the node's time. */
  readonly #clockOffsetMs: number;
  #nextTrace: Trace | undefined;

  constructor(node: BankNode, { seed, backfillMinutes, onStored, ...options }: BankOptions) {
    const round = new BankRound(seed, options);
    this.name = `${seed}`;
    this.faults = options.hasFaults ? listHiddenFaults(round.truth) : [];
    this.#node = node;
    this.#traces = round.generateTraces(Infinity);
    this.#onStored = onStored;
    this.#clockOffsetMs = Math.round(node.nowMs()) - backfillMinutes * minuteMs - roundStartMs;
  }

  /** Minutes since the start of the scenario. */
  get minute(): number {
    return this.toScenarioMinute(this.#node.nowMs());
  }

  readonly toScenarioMinute = (ms: number): number => (ms - this.#clockOffsetMs - roundStartMs) / minuteMs;

  /** Exports the traces that have ended by this minute of the scenario. */
  async sendUntil(minute: number): Promise<void> {
    const cutoffMs = roundStartMs + minute * minuteMs - exportDelayMs;
    for (let traces = this.#takeBatch(cutoffMs); traces.length > 0; traces = this.#takeBatch(cutoffMs)) {
      await this.#node.write(JSON.stringify(toJsonExport(traces, this.#clockOffsetMs)));
      for (const trace of traces) this.#onStored?.(trace);
    }
  }

  #takeBatch(cutoffMs: number): readonly Trace[] {
    const traces: Trace[] = [];
    while (traces.length < tracesPerExport) {
      this.#nextTrace ??= this.#traces.next().value ?? undefined;
      if (this.#nextTrace === undefined || (this.#nextTrace[0]?.startMs ?? 0) > cutoffMs) break;
      traces.push(this.#nextTrace);
      this.#nextTrace = undefined;
    }
    return traces;
  }
}
