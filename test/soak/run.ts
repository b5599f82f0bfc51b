/** The state that the tasks of a soak run share: its clock, the oracle, and the count of each exercised feature. */
import { setMaxListeners } from 'node:events';
import { setTimeout as delay } from 'node:timers/promises';
import { SeededRandom } from '../support/seeded-random.ts';
import { AlertOracle } from './alert-oracle.ts';
import type { Deployment } from './deployment.ts';
import { Oracle } from './oracle.ts';
import { roundMs, type Signal, tracesPerRound, Workload } from './workload.ts';

/** A run fails unless each of these has happened. */
const features = [
  'plaintext requests rejected',
  'spans acknowledged as protobuf',
  'spans acknowledged as JSON',
  'spans acknowledged by NATS',
  'log records acknowledged',
  'traces looked up',
  'traces looked up after they expired from the log',
  'deleted traces looked up',
  'searches',
  'aggregations',
  'long queries',
  'exports of spans',
  'spans in exports',
  'reports on expired spans',
  'column scans on a worker',
  'span scans on a worker',
  'packs written on a worker',
  'packs verified on a worker',
  'firing transitions',
  'resolved transitions',
  'expired transitions',
  'reads of a foreign tenant rejected',
  'NATS events',
  'packs read',
  'trims of the log',
  'deletions from the log',
  'deletions from the archive',
  'archive files rewritten by a purge',
  'archived spans audited',
  'archived records audited',
  'backups',
  'directory backups verified and restored',
  'bucket backups verified and restored',
  'bucket files rewritten by a purge',
  'bucket files pruned',
  'traces looked up in a restored backup',
  'deleted traces looked up in a restored backup',
  'leaders killed',
  'followers killed',
  'majorities killed',
  'leaders paused',
  'followers paused',
  'NATS servers killed',
  'seconds with the survivor as leader',
  'seconds with the survivor as follower',
] as const;
export type Feature = (typeof features)[number];

export interface SoakOptions {
  readonly seed: number;
  readonly durationMs: number;
  /** Omits one item of this kind from an export without telling the oracle. */
  readonly plantedLoss: Signal | null;
}

export class SoakRun {
  readonly deployment: Deployment;
  readonly options: SoakOptions;
  readonly oracle: Oracle;
  readonly alerts: AlertOracle;
  readonly durationMs: number;
  readonly roundCount: number;
  readonly counts = new Map<Feature, number>(features.map((feature) => [feature, 0]));
  readonly #startMs = performance.now();
  readonly #endSignal: AbortSignal;

  constructor(deployment: Deployment, options: SoakOptions) {
    this.deployment = deployment;
    this.options = options;
    this.durationMs = options.durationMs;
    this.roundCount = Math.ceil(options.durationMs / roundMs);
    this.oracle = new Oracle(new Workload(options.seed, Date.now()), this.roundCount * tracesPerRound);
    this.alerts = new AlertOracle(this.oracle);
    this.#endSignal = AbortSignal.timeout(options.durationMs);
    setMaxListeners(0, this.#endSignal);
  }

  get elapsedMs(): number {
    return performance.now() - this.#startMs;
  }

  /** Each task has its own generator, so that its choices do not depend on the timing of the others. */
  createRandom(task: string): SeededRandom {
    return new SeededRandom(
      [...task].reduce((state, char) => Math.imul(state, 31) + char.charCodeAt(0), this.options.seed),
    );
  }

  /** Resolves with false, early if necessary, once the run's duration has elapsed. */
  sleep(ms: number): Promise<boolean> {
    return delay(Math.max(0, ms), true, { signal: this.#endSignal }).catch(() => false);
  }

  count(feature: Feature, amount = 1): void {
    this.counts.set(feature, (this.counts.get(feature) ?? 0) + amount);
  }
}
