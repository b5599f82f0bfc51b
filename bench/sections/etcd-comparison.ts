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
import { type BufferedResponse, HttpClient } from '../../test/support/http.ts';
import { OtlpWorkload } from '../../test/support/otlp-workload.ts';
import { logProgress } from '../harness/command-line.ts';
import type { SystemUnderTest, QuorateUnderTest } from '../harness/system-under-test.ts';
import type { EtcdAmplification } from '../harness/etcd-cluster.ts';
import { type Phase, type RunOptions, runPhase } from '../harness/phases.ts';
import type { Testbed } from '../harness/testbed.ts';
import { summarizeLatency, summarizeRounds } from '../harness/statistics.ts';
import { closedLoop, type LoadShape, openLoop, spansPerBatch } from '../load/load-messages.ts';
import { etcdValueBytes, postExport } from '../load/sender.ts';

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
  /** etcd's amplification after each peak round. */
  readonly etcdDisk: readonly EtcdAmplification[];
  /** Milliseconds taken by each read of the 100,000-span trace (all pages, as JSON). */
  readonly largeTraceReads: readonly number[];
}

export async function compareWithEtcd(
  testbed: Testbed,
  quorate: QuorateUnderTest,
  { rounds, seconds }: RunOptions,
): Promise<EtcdComparisonResult> {
  const phases: Phase[] = [];
  const disk: DiskProbeResult[][] = [];
  const etcdDisk: EtcdAmplification[] = [];
  const largeTraceReads: number[] = [];
  const measure = async (
    name: string,
    round: number,
    [system, idleSystem]: readonly [SystemUnderTest, SystemUnderTest],
    spec: LoadShape,
  ): Promise<Phase> => {
    const phase = await runPhase({ name, round, idleSystem }, system, { seconds, ...spec });
    phases.push(phase);
    return phase;
  };

  await quorate.setBatchSize(spansPerBatch);
  logProgress('warming up and storing a trace of 100,000 spans');
  await quorate.runLoad({ seconds: warmUpSeconds, ...closedLoop(peakConcurrencies[0]) });
  const leaderUrl = quorate.cluster.node((await quorate.getLeader()).leader).http;
  quorate.recordAcked(await storeLargeTrace(leaderUrl));

  for (let round = 1; round <= rounds; round += 1) {
    disk.push(probeDisk(testbed.directory, probeAppends));
    await testbed.withEtcd(async (etcd) => {
      const quorateActive = [quorate, etcd] as const;
      const etcdActive = [etcd, quorate] as const;
      let etcdResult = await etcd.runLoad({
        seconds: etcdWarmUpSeconds,
        ...closedLoop(toEquivalentPuts(peakConcurrencies[0])),
      });
      let putBytes = etcdResult.bytesAcked;
      let peakBytesPerSecond = 0;
      for (const inFlight of peakConcurrencies) {
        const quoratePhase = await measure(phaseNames.peak(inFlight), round, quorateActive, closedLoop(inFlight));
        peakBytesPerSecond = Math.max(peakBytesPerSecond, quoratePhase.load.bytesPerSecond);
        ({ load: etcdResult } = await measure(
          phaseNames.peak(inFlight),
          round,
          etcdActive,
          closedLoop(toEquivalentPuts(inFlight)),
        ));
        putBytes += etcdResult.bytesAcked;
      }
      await measure(phaseNames.serial, round, quorateActive, closedLoop(1));
      ({ load: etcdResult } = await measure(phaseNames.serial, round, etcdActive, closedLoop(1)));
      putBytes += etcdResult.bytesAcked;
      etcdDisk.push(etcd.measureDisk(putBytes));
      await measure(phaseNames.half, round, quorateActive, openLoop(peakBytesPerSecond / 2));
      let isDone = false;
      const { leader } = await quorate.getLeader();
      const [durationsMs] = await Promise.all([
        readLargeTrace(quorate.cluster.node(leader).http, () => isDone),
        measure(phaseNames.largeRead, round, quorateActive, openLoop(peakBytesPerSecond / 2)).finally(
          () => (isDone = true),
        ),
      ]);
      largeTraceReads.push(...durationsMs);
    });
  }

  const etcdPeaks = peakConcurrencies.map(
    (inFlight) =>
      summarizeRounds(
        phases
          .filter(({ of, name }) => of === 'etcd' && name === phaseNames.peak(inFlight))
          .map(({ load }) => load.bytesPerSecond),
      ).median,
  );
  const halfOfEtcdBytesPerSecond = Math.max(...etcdPeaks) / 2;
  for (let round = 1; round <= rounds; round += 1) {
    await testbed.withEtcd(async (etcd) => {
      const quorateActive = [quorate, etcd] as const;
      const etcdActive = [etcd, quorate] as const;
      await etcd.runLoad({ seconds: etcdWarmUpSeconds, ...closedLoop(toEquivalentPuts(peakConcurrencies[0])) });
      await measure(phaseNames.halfEtcd, round, quorateActive, openLoop(halfOfEtcdBytesPerSecond));
      await measure(phaseNames.halfEtcd, round, etcdActive, openLoop(halfOfEtcdBytesPerSecond));
    });
  }
  return { phases, disk, halfOfEtcdBytesPerSecond, etcdDisk, largeTraceReads };

  /** Returns the number of etcd puts that carry as many bytes as `inFlight` exports. */
  function toEquivalentPuts(inFlight: number): number {
    return Math.ceil((inFlight * quorate.generator.bytesPerRequest) / etcdValueBytes);
  }
}

// One trace of 100,000 realistic spans is stored, and then read repeatedly under load (rule D4 in docs/protocol.md).

const largeTraceSpans = 100_000;
const spansPerExport = 500;
const senderConcurrency = 4;
const timeoutMs = 30_000;
const traceId = '7261636520666f722074686520626e68';

/** Sends the trace a few exports at a time, so that it is spread over many blocks. Returns the acknowledged totals. */
async function storeLargeTrace(url: string): Promise<{ spans: number; otlpBytes: number }> {
  const exportCount = largeTraceSpans / spansPerExport;
  const workload = new OtlpWorkload({
    seed: 7,
    batches: exportCount,
    spansPerBatch: spansPerExport,
    startMs: Date.now(),
  });
  const client = new HttpClient(url);
  const remaining = Array.from({ length: exportCount }, (_, n) => n).values();
  let otlpBytes = 0;
  const send = async (): Promise<void> => {
    for (const index of remaining) {
      const body = workload.body(index);
      const { spanCount, spans } = walkExportSync(body, limits);
      for (const offset of spans.traceIdOffset.subarray(0, spanCount)) body.write(traceId, offset, 'hex');
      const status = await postExport(client, body, timeoutMs);
      if (status !== 200) throw new Error(`an export of the large trace failed with ${status}`);
      otlpBytes += body.length;
    }
  };
  try {
    await Promise.all(Array.from({ length: senderConcurrency }, send));
    return { spans: largeTraceSpans, otlpBytes };
  } finally {
    client.close();
  }
}

/**
 * Repeatedly reads all pages of the trace as JSON until `isStopped` returns true. Returns each read's duration in ms.
 */
async function readLargeTrace(url: string, isStopped: () => boolean): Promise<number[]> {
  const client = new HttpClient(url);
  const durationsMs: number[] = [];
  try {
    while (!isStopped()) {
      const startedMs = performance.now();
      let path: string | undefined = `/api/v1/traces/${traceId}`;
      while (path !== undefined) {
        const { status, headers }: BufferedResponse = await client.send({ path, timeoutMs });
        if (status !== 200) throw new Error(`reading a page of the large trace failed with ${status}`);
        path = /<([^>]+)>/.exec([headers['link']].join())?.[1];
      }
      durationsMs.push(performance.now() - startedMs);
      await nextTurn();
    }
  } finally {
    client.close();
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
    const totalMs = samples.reduce((sum, ms) => sum + ms, 0);
    return { bytes, p50Ms: p50, p99Ms: p99, bytesPerSecond: (bytes * appendCount * 1_000) / totalMs };
  });
}
