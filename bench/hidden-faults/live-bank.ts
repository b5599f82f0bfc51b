/** A bank that runs live, with a cluster of one node. It has small faults from some minute on. */
import { setTimeout as delay } from 'node:timers/promises';
import { LocalCluster } from '../../cluster/local-cluster.ts';
import { minuteMs } from '../../src/common/units.ts';
import type { WatchedSpan } from '../../src/service/changes/watched-span.ts';
import { BankRound, roundStartMs } from '../../test/service/changes/bank-round.ts';
import { faultsIn, type HiddenFault } from '../../test/service/changes/hidden-faults.ts';
import { exportOf } from '../../test/service/changes/span-export.ts';
import { say } from '../harness/command-line.ts';

const exportEveryMs = 10_000;
/** About as many as come in that time. */
const tracesPerExport = 50;
/** Applications send a span when it has ended. */
const endedMs = 2_000;

export interface LiveBankOptions {
  readonly seed: number;
  /** For the data of its node. */
  readonly directory: string;
  readonly hasFaults?: boolean;
  /** So much of it has already happened, and is sent at once. */
  readonly pastMinutes?: number;
}

export class LiveBank {
  readonly name: string;
  readonly cluster: LocalCluster;
  readonly faults: readonly HiddenFault[];
  readonly #traces: Iterator<readonly WatchedSpan[], void>;
  /** From the times of its round to those of the clock. */
  readonly #shiftMs: number;
  #next: readonly WatchedSpan[] | undefined;

  private constructor({ seed, hasFaults = true, pastMinutes = 0 }: LiveBankOptions, cluster: LocalCluster) {
    const round = new BankRound(seed, { hasFaults });
    this.name = `${seed}`;
    this.cluster = cluster;
    this.faults = hasFaults ? faultsIn(round.truth) : [];
    this.#traces = round.traces(Infinity);
    this.#shiftMs = Date.now() - pastMinutes * minuteMs - roundStartMs;
  }

  static async start(options: LiveBankOptions): Promise<LiveBank> {
    return new LiveBank(options, await LocalCluster.start({ data: options.directory, nodes: 1 }));
  }

  get url(): string {
    return this.cluster.nodes[0]?.http ?? '';
  }

  /** The minute of its round. */
  get minute(): number {
    return this.minuteAt(Date.now());
  }

  minuteAt(ms: number): number {
    return (ms - this.#shiftMs - roundStartMs) / minuteMs;
  }

  /** Sends what happens, until `isOver`. */
  async run(isOver: () => boolean): Promise<void> {
    await repeat(exportEveryMs, isOver, () => this.#send());
  }

  async #send(): Promise<void> {
    const untilMs = Date.now() - this.#shiftMs - endedMs;
    for (let traces = this.#take(untilMs); traces.length > 0; traces = this.#take(untilMs)) {
      const body = JSON.stringify(exportOf(traces, this.#shiftMs));
      for (let isSent = false; !isSent;) {
        isSent = await this.#post(body).catch((error: unknown) => {
          say(`bank ${this.name} sends again: ${String(error)}`);
          return false;
        });
        if (!isSent) await delay(1_000);
      }
    }
  }

  #take(untilMs: number): readonly (readonly WatchedSpan[])[] {
    const traces: (readonly WatchedSpan[])[] = [];
    while (traces.length < tracesPerExport) {
      this.#next ??= this.#traces.next().value ?? undefined;
      if (this.#next === undefined || (this.#next[0]?.startMs ?? 0) > untilMs) break;
      traces.push(this.#next);
      this.#next = undefined;
    }
    return traces;
  }

  async #post(body: string): Promise<boolean> {
    const headers = { 'content-type': 'application/json' };
    const answer = await fetch(`${this.url}/v1/traces`, { method: 'POST', headers, body });
    const said = await answer.text();
    if (!answer.ok) throw new Error(`${answer.status} ${said}`);
    return true;
  }
}

/** An error ends nothing. */
export async function repeat(everyMs: number, isOver: () => boolean, what: () => Promise<void>): Promise<void> {
  for (let atMs = Date.now(); !isOver(); atMs += everyMs) {
    await delay(Math.max(0, atMs - Date.now()));
    await what().catch((error: unknown) => say(String(error)));
  }
}
