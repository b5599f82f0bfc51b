/**
 * The `load` section: compares Quorate and etcd under the same loads. The two alternate within each round, so that
 * background load affects both. All peak rounds run first, and the remaining rounds run at half of etcd's median peak
 * throughput.
 */
import { closeSync, fdatasyncSync, openSync, unlinkSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { limits } from '../../src/common/limits.ts';
import { KiB } from '../../src/common/units.ts';
import { walkExportSync } from '../../src/otlp/walk.ts';
import type { BufferedResponse, HttpClient } from '../../test/support/http.ts';
import { OtlpWorkload } from '../../test/support/otlp-workload.ts';
import { withClient, sendChecked, postExport, runWorkers, withBackground } from '../harness/clients.ts';
import { logProgress } from '../harness/command-line.ts';
import type { SharedClusterContext } from '../harness/section-context.ts';
import type { SystemUnderTest } from '../harness/system-under-test.ts';
import { type Phase, runPhase } from '../harness/phases.ts';
import { summarizeLatency, sum, median } from '../harness/statistics.ts';
import { closedLoop, type LoadResult, type LoadShape, openLoop, spansPerBatch } from '../load/load-messages.ts';
import { etcdValueBytes } from '../load/sender.ts';

/** Numbers of exports in flight for the peak phases. */
export const peakConcurrencies = [16, 32] as const;
const warmUpSeconds = 4;
const etcdWarmUpSeconds = 1;
const probeAppends = 100;

export const phaseNames = {
  peak: (inFlight: number): string => `peak, ${inFlight} in flight`,
  half: 'half of its own peak',
  serial: 'one serial writer',
  halfEtcd: "half of etcd's peak",
  largeRead: 'half of its own peak, a 100,000-span trace read',
} as const;

export interface EtcdComparisonResult {
  readonly phases: readonly Phase[];
  /** Raw disk performance, measured once per round. */
  readonly disk: readonly (readonly DiskProbeResult[])[];
  readonly halfOfEtcdBytesPerSecond: number;
  /** Milliseconds taken by each read of the 100,000-span trace (all pages, as JSON). */
  readonly largeTraceReads: readonly number[];
}

type Measure = (phaseName: string, load: LoadShape) => Promise<LoadResult>;

/** Returns the number of etcd puts that carry as many bytes as `exportCount` exports. */
export const toEquivalentPuts = (exportCount: number, bytesPerExport: number): number =>
  Math.ceil((exportCount * bytesPerExport) / etcdValueBytes);

export async function compareWithEtcd({
  testbed,
  quorate,
  rounds,
  seconds,
}: SharedClusterContext): Promise<EtcdComparisonResult> {
  const phases: Phase[] = [];
  const disk: DiskProbeResult[][] = [];
  const largeTraceReads: number[] = [];
  /**
   * Runs `body` with a new etcd cluster that is warmed up. Quorate is paused while etcd is measured, because it defers
   * background work until its load ends, and that work would compete with etcd for the CPUs.
   */
  const runRound = (round: number, body: (measureQuorate: Measure, measureEtcd: Measure) => Promise<void>) =>
    testbed.withEtcd(async (etcd) => {
      const createMeasure =
        (system: SystemUnderTest, idleSystem: SystemUnderTest): Measure =>
        async (name, shape) => {
          const phase = await runPhase({ name, round, idleSystem }, system, { seconds, ...shape });
          phases.push(phase);
          return phase.load;
        };
      await etcd.runLoad({ seconds: etcdWarmUpSeconds, ...toEtcdLoad(peakConcurrencies[0]) });
      const measureEtcd: Measure = (name, shape) => quorate.withPaused(() => createMeasure(etcd, quorate)(name, shape));
      await body(createMeasure(quorate, etcd), measureEtcd);
    });
  const toEtcdLoad = (inFlight: number): LoadShape =>
    closedLoop(toEquivalentPuts(inFlight, quorate.generator.bytesPerRequest));
  const withLeader = async <T>(body: (client: HttpClient) => Promise<T>): Promise<T> =>
    withClient(quorate.cluster.node((await quorate.getLeader()).leader).http, body);

  await quorate.setBatchSize(spansPerBatch);
  logProgress('warming up and storing a trace of 100,000 spans');
  await quorate.runLoad({ seconds: warmUpSeconds, ...closedLoop(peakConcurrencies[0]) });
  quorate.recordAcked(await withLeader(storeLargeTrace));

  for (let round = 1; round <= rounds; round += 1) {
    disk.push(probeDisk(testbed.directory, probeAppends));
    await runRound(round, async (measureQuorate, measureEtcd) => {
      let peakBytesPerSecond = 0;
      for (const inFlight of peakConcurrencies) {
        const { bytesPerSecond } = await measureQuorate(phaseNames.peak(inFlight), closedLoop(inFlight));
        peakBytesPerSecond = Math.max(peakBytesPerSecond, bytesPerSecond);
        await measureEtcd(phaseNames.peak(inFlight), toEtcdLoad(inFlight));
      }
      await measureQuorate(phaseNames.serial, closedLoop(1));
      await measureEtcd(phaseNames.serial, closedLoop(1));
      const halfLoad = openLoop(peakBytesPerSecond / 2);
      await measureQuorate(phaseNames.half, halfLoad);
      const [durationsMs] = await withLeader((client) =>
        withBackground(
          (signal) => readLargeTrace(client, signal),
          () => measureQuorate(phaseNames.largeRead, halfLoad),
        ),
      );
      largeTraceReads.push(...durationsMs);
    });
  }

  const etcdPeaks = peakConcurrencies.map((inFlight) => {
    const peakPhases = phases.filter(({ of, name }) => of === 'etcd' && name === phaseNames.peak(inFlight));
    return median(peakPhases.map(({ load }) => load.bytesPerSecond));
  });
  const halfOfEtcdBytesPerSecond = Math.max(...etcdPeaks) / 2;
  for (let round = 1; round <= rounds; round += 1)
    await runRound(round, async (measureQuorate, measureEtcd) => {
      await measureQuorate(phaseNames.halfEtcd, openLoop(halfOfEtcdBytesPerSecond));
      await measureEtcd(phaseNames.halfEtcd, openLoop(halfOfEtcdBytesPerSecond));
    });
  return { phases, disk, halfOfEtcdBytesPerSecond, largeTraceReads };
}

// One trace of 100,000 realistic spans is stored, and then read repeatedly under load (rule D4 in docs/protocol.md).

const largeTraceSpans = 100_000;
const spansPerExport = 500;
const senderConcurrency = 4;
const timeoutMs = 30_000;
const traceId = '7261636520666f722074686520626e68';

/** Sends the trace a few exports at a time, so that it is spread over many blocks. Returns the acknowledged totals. */
async function storeLargeTrace(client: HttpClient): Promise<{ spans: number; otlpBytes: number }> {
  const exportCount = largeTraceSpans / spansPerExport;
  const workload = new OtlpWorkload({
    seed: 7,
    batches: exportCount,
    spansPerBatch: spansPerExport,
    startMs: Date.now(),
  });
  let otlpBytes = 0;
  await runWorkers(senderConcurrency, Array.from({ length: exportCount }).keys(), async (index) => {
    const body = workload.body(index);
    const { spanCount, spans } = walkExportSync(body, limits);
    for (const offset of spans.traceIdOffset.subarray(0, spanCount)) body.write(traceId, offset, 'hex');
    const status = await postExport(client, body, timeoutMs);
    if (status !== 200) throw new Error(`an export of the large trace failed with ${status}`);
    otlpBytes += body.length;
  });
  return { spans: largeTraceSpans, otlpBytes };
}

/** Repeatedly reads all pages of the trace as JSON until `signal` is aborted. Returns each read's duration in ms. */
async function readLargeTrace(client: HttpClient, signal: AbortSignal): Promise<number[]> {
  const durationsMs: number[] = [];
  while (!signal.aborted) {
    const startedMs = performance.now();
    let path: string | undefined = `/api/v1/traces/${traceId}`;
    while (path !== undefined) {
      const { headers }: BufferedResponse = await sendChecked(client, { path }, timeoutMs);
      path = /<([^>]+)>/.exec([headers['link']].join())?.[1];
    }
    durationsMs.push(performance.now() - startedMs);
    await nextTurn();
  }
  return durationsMs;
}

// The disk probe measures an append followed by fdatasync, by size, while nothing else writes.

/** Typical sizes of a single-export block, an etcd value, an uncompressed export, and a batch of exports at peak. */
const probeSizes = [24 * KiB, 64 * KiB, 144 * KiB, 512 * KiB] as const;
/** The probe size whose median latency is used in the ack latency target. */
export const ackTargetProbeBytes = probeSizes[0];

export interface DiskProbeResult {
  readonly bytes: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly bytesPerSecond: number;
}

/** Appends to a temporary file in `directory`, `appendCount` times for each size. */
function probeDisk(directory: string, appendCount: number): DiskProbeResult[] {
  return probeSizes.map((bytes) => {
    const path = join(directory, 'sync-probe');
    const file = openSync(path, 'a');
    const block = Buffer.alloc(bytes, 7);
    const samples: number[] = [];
    try {
      for (let n = 0; n < appendCount; n += 1) {
        const startedMs = performance.now();
        writeSync(file, block);
        fdatasyncSync(file);
        samples.push(performance.now() - startedMs);
      }
    } finally {
      closeSync(file);
      unlinkSync(path);
    }
    const { p50, p99 } = summarizeLatency(samples);
    return { bytes, p50Ms: p50, p99Ms: p99, bytesPerSecond: (bytes * appendCount * 1_000) / sum(samples) };
  });
}
