/** Measures the jobs on one store, from its start until it stops. Only one store runs at a time. */
import { setTimeout as delay } from 'node:timers/promises';
import { MiB } from '../../src/common/units.ts';
import { getPid, readCpuUs, startPeakMemoryMeter, startPreciseCpuMeter } from '../harness/measure.ts';
import { startGateway } from '../harness/testbed.ts';
import { withRunning } from '../peers/peers.ts';
import type { Dialect } from '../peers/query-cases.ts';
import { withMemorySampling } from '../peers/rounds.ts';
import { QuorateStore, type Store, type StoreName, waitUntilIdle, waitUntilQuiet } from '../peers/stores.ts';
import { type Bounds, describeMismatch } from './bounds.ts';
import type { Endpoint, PlannedJob, Question } from './job.ts';

export interface JobPlan {
  readonly jobs: readonly PlannedJob[];
  getBounds(question: Question): Bounds;
}

/** The times are per question. */
export interface RunTimes {
  readonly cpuMs: number;
  readonly wallMs: number;
}

export interface JobSample {
  readonly label: string;
  readonly runs: readonly RunTimes[];
  /** The first one. Null if every answer was complete and correct. */
  readonly failure: string | null;
}

/** One store in one round. */
export interface Session {
  readonly store: StoreName;
  /** From the start of the process until the first job. */
  readonly startCpuMs: number;
  readonly peakAnonymousMiB: number;
  /** Includes mapped files. */
  readonly peakResidentMiB: number;
  /** Lacks the jobs that have no equivalent in the store's dialect. */
  readonly samples: readonly JobSample[];
}

/** Whether a node's jobs go through a gateway. */
export type Route = 'direct' | 'gateway';

const pauseBetweenRunsMs = 100;

export const getEndpoint = (store: Store): Endpoint => ({
  url: store.url,
  grpc: store instanceof QuorateStore ? store.grpc : null,
  program: store.program,
});

export function measureSession(store: Store, plan: JobPlan, route: Route): Promise<Session> {
  return withRunning([store], async () => {
    await waitUntilQuiet(store);
    if (route === 'direct' || store.dialect !== 'quorate')
      return measureRunningStore(store, plan, getEndpoint(store), [store.pid]);
    const gateway = await startGateway(['--members', store.url], store.program);
    try {
      const pid = getPid(gateway);
      await waitUntilIdle({ name: store.name, pid });
      const endpoint = { url: gateway.http, grpc: gateway.grpc, program: store.program };
      return await measureRunningStore(store, plan, endpoint, [store.pid, pid]);
    } finally {
      await gateway.stop();
    }
  });
}

/** The CPU time is that of all `pids`, and the memory is that of the store. */
export async function measureRunningStore(
  store: Store,
  plan: JobPlan,
  endpoint: Endpoint,
  pids: readonly number[],
): Promise<Session> {
  const startCpuMs = readCpuUs(store.pid) / 1_000;
  const readPeakResidentMB = startPeakMemoryMeter([store.pid]);
  const { result: samples, peaksMiB } = await withMemorySampling([store], () =>
    measureJobs(plan, store.dialect, endpoint, pids),
  );
  return {
    store: store.name,
    startCpuMs,
    peakAnonymousMiB: peaksMiB[store.name] ?? Number.NaN,
    peakResidentMiB: (readPeakResidentMB() * 1e6) / MiB,
    samples,
  };
}

async function measureJobs(
  plan: JobPlan,
  dialect: Dialect,
  endpoint: Endpoint,
  pids: readonly number[],
): Promise<JobSample[]> {
  const samples: JobSample[] = [];
  for (const { label, runs } of plan.jobs) {
    if (runs[0]?.[0]?.[dialect] === undefined) continue;
    const times: RunTimes[] = [];
    let failure: string | null = null;
    for (const questions of runs) {
      const readUsedUs = startPreciseCpuMeter(pids);
      const startMs = performance.now();
      for (const question of questions) {
        // A failure must not lose the other measurements.
        const mismatch = await question[dialect]?.(endpoint).then(
          (answer) => describeMismatch(answer, plan.getBounds(question)),
          String,
        );
        failure ??= mismatch ?? null;
      }
      const wallMs = performance.now() - startMs;
      times.push({ cpuMs: readUsedUs() / 1_000 / questions.length, wallMs: wallMs / questions.length });
      await delay(pauseBetweenRunsMs);
    }
    samples.push({ label, runs: times, failure });
  }
  return samples;
}
