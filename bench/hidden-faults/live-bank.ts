/** A simulated bank that sends traces to its own single-node cluster in real time, and develops small faults. */
import { setTimeout as delay } from 'node:timers/promises';
import { LocalCluster } from '../../cluster/local-cluster.ts';
import { minuteMs } from '../../src/common/units.ts';
import type { WatchedSpan } from '../../src/service/changes/watched-span.ts';
import { BankRound, roundStartMs } from '../../test/service/changes/bank-round.ts';
import { listHiddenFaults, type HiddenFault } from '../../test/service/changes/hidden-faults.ts';
import { toJsonExport } from '../../test/service/changes/span-export.ts';
import { logProgress } from '../harness/command-line.ts';

const exportIntervalMs = 10_000;
/** Roughly the number of traces produced per export interval. */
const tracesPerExport = 50;
/** Traces are held back this long, because applications export a span only after it ends. */
const exportDelayMs = 2_000;

export interface LiveBankOptions {
  readonly seed: number;
  /** The node's data directory. */
  readonly directory: string;
  readonly hasFaults?: boolean;
  /** Minutes of history to backfill at startup. */
  readonly backfillMinutes?: number;
}

export class LiveBank {
  readonly name: string;
  readonly cluster: LocalCluster;
  readonly faults: readonly HiddenFault[];
  readonly #traces: Iterator<readonly WatchedSpan[], void>;
  /** Offset from scenario time to wall-clock time. */
  readonly #clockOffsetMs: number;
  #nextTrace: readonly WatchedSpan[] | undefined;

  private constructor({ seed, hasFaults = true, backfillMinutes = 0 }: LiveBankOptions, cluster: LocalCluster) {
    const round = new BankRound(seed, { hasFaults });
    this.name = `${seed}`;
    this.cluster = cluster;
    this.faults = hasFaults ? listHiddenFaults(round.truth) : [];
    this.#traces = round.generateTraces(Infinity);
    this.#clockOffsetMs = Date.now() - backfillMinutes * minuteMs - roundStartMs;
  }

  static async start(options: LiveBankOptions): Promise<LiveBank> {
    return new LiveBank(options, await LocalCluster.start({ data: options.directory, nodes: 1 }));
  }

  get url(): string {
    return this.cluster.nodes[0]?.http ?? '';
  }

  /** Minutes since the start of the scenario. */
  get minute(): number {
    return this.toScenarioMinute(Date.now());
  }

  toScenarioMinute(ms: number): number {
    return (ms - this.#clockOffsetMs - roundStartMs) / minuteMs;
  }

  /** Exports traces as they occur, until `isDone` returns true. */
  async run(isDone: () => boolean): Promise<void> {
    await runPeriodically(exportIntervalMs, isDone, () => this.#send());
  }

  async #send(): Promise<void> {
    const cutoffMs = Date.now() - this.#clockOffsetMs - exportDelayMs;
    for (let traces = this.#takeBatch(cutoffMs); traces.length > 0; traces = this.#takeBatch(cutoffMs)) {
      const body = JSON.stringify(toJsonExport(traces, this.#clockOffsetMs));
      for (let isSent = false; !isSent;) {
        isSent = await this.#post(body).catch((error: unknown) => {
          logProgress(`bank ${this.name} sends again: ${String(error)}`);
          return false;
        });
        if (!isSent) await delay(1_000);
      }
    }
  }

  #takeBatch(cutoffMs: number): readonly (readonly WatchedSpan[])[] {
    const traces: (readonly WatchedSpan[])[] = [];
    while (traces.length < tracesPerExport) {
      this.#nextTrace ??= this.#traces.next().value ?? undefined;
      if (this.#nextTrace === undefined || (this.#nextTrace[0]?.startMs ?? 0) > cutoffMs) break;
      traces.push(this.#nextTrace);
      this.#nextTrace = undefined;
    }
    return traces;
  }

  async #post(body: string): Promise<boolean> {
    const headers = { 'content-type': 'application/json' };
    const response = await fetch(`${this.url}/v1/traces`, { method: 'POST', headers, body });
    const text = await response.text();
    if (!response.ok) throw new Error(`${response.status} ${text}`);
    return true;
  }
}

/** Runs `task` at a fixed interval until `isDone` returns true. Errors are logged and do not stop the loop. */
export async function runPeriodically(
  intervalMs: number,
  isDone: () => boolean,
  task: () => Promise<void>,
): Promise<void> {
  for (let dueMs = Date.now(); !isDone(); dueMs += intervalMs) {
    await delay(Math.max(0, dueMs - Date.now()));
    await task().catch((error: unknown) => logProgress(String(error)));
  }
}
