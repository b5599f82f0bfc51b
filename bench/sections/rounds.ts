/**
 * Compares Quorate and etcd under the same loads. They take turns round by round, so that other work on the machine
 * affects both. All rounds at peak come first. Half of the median of etcd's peaks is then the load of all further
 * rounds.
 */
import { closeSync, fdatasyncSync, openSync, unlinkSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { limits } from '../../src/common/limits.ts';
import { KiB } from '../../src/common/units.ts';
import { walkExport } from '../../src/otlp/walk.ts';
import { type HttpAnswer, HttpClient } from '../../test/support/http.ts';
import { OtlpWorkload } from '../../test/support/otlp-workload.ts';
import { logProgress } from '../harness/command-line.ts';
import type { SystemUnderTest, QuorateUnderTest } from '../harness/system-under-test.ts';
import type { EtcdAmplification } from '../harness/etcd-cluster.ts';
import { type Phase, type RunOptions, runPhase } from '../harness/phases.ts';
import type { Testbed } from '../harness/testbed.ts';
import { summarizeLatency, summarizeRounds } from '../harness/statistics.ts';
import { closedLoop, type LoadShape, openLoop, spansPerBatch } from '../load/load-messages.ts';
import { etcdValueBytes, postExport } from '../load/sender.ts';

/** Exports in flight at peak. */
export const peaks = [16, 32] as const;
const warmUpSeconds = 4;
const etcdWarmUpSeconds = 1;
const probeAppends = 100;

export const loads = {
  peak: (inFlight: number): string => `peak, ${inFlight} in flight`,
  half: 'half of its own peak',
  serial: 'one serial writer',
  halfEtcd: "half of etcd's peak",
  largeRead: 'half of its own peak, a 100,000-span trace read',
} as const;

export interface RoundsResult {
  readonly phases: readonly Phase[];
  /** The limits of the disk alone, measured once a round. */
  readonly disk: readonly (readonly DiskLimit[])[];
  readonly halfOfEtcdBytesPerSecond: number;
  /** What each etcd has stored and written after its round at peak. */
  readonly etcdDisk: readonly EtcdAmplification[];
  /** Duration of each read of the 100,000-span trace, all pages, as JSON; ms. */
  readonly largeTraceReads: readonly number[];
}

export async function compare(
  stage: Testbed,
  quorate: QuorateUnderTest,
  { rounds, seconds }: RunOptions,
): Promise<RoundsResult> {
  const phases: Phase[] = [];
  const disk: DiskLimit[][] = [];
  const etcdDisk: EtcdAmplification[] = [];
  const largeTraceReads: number[] = [];
  const measure = async (
    name: string,
    round: number,
    [contender, other]: readonly [SystemUnderTest, SystemUnderTest],
    order: LoadShape,
  ): Promise<Phase> => {
    const phase = await runPhase({ name, round, other }, contender, { seconds, ...order });
    phases.push(phase);
    return phase;
  };

  await quorate.setBatchSize(spansPerBatch);
  logProgress('warm-up, and a trace of 100,000 spans');
  await quorate.load({ seconds: warmUpSeconds, ...closedLoop(peaks[0]) });
  const largeTraceAt = quorate.cluster.node((await quorate.getLeader()).leader).http;
  quorate.recordAcked(await storeLargeTrace(largeTraceAt));

  for (let round = 1; round <= rounds; round += 1) {
    disk.push(diskLimit(stage.directory, probeAppends));
    await stage.withEtcd(async (etcd) => {
      const ourTurn = [quorate, etcd] as const;
      const theirTurn = [etcd, quorate] as const;
      let put = await etcd.load({ seconds: etcdWarmUpSeconds, ...closedLoop(sameBytes(peaks[0])) });
      let putBytes = put.bytesAcked;
      let own = 0;
      for (const inFlight of peaks) {
        const ours = await measure(loads.peak(inFlight), round, ourTurn, closedLoop(inFlight));
        own = Math.max(own, ours.load.bytesPerSecond);
        ({ load: put } = await measure(loads.peak(inFlight), round, theirTurn, closedLoop(sameBytes(inFlight))));
        putBytes += put.bytesAcked;
      }
      await measure(loads.serial, round, ourTurn, closedLoop(1));
      ({ load: put } = await measure(loads.serial, round, theirTurn, closedLoop(1)));
      putBytes += put.bytesAcked;
      etcdDisk.push(etcd.measureDisk(putBytes));
      await measure(loads.half, round, ourTurn, openLoop(own / 2));
      let isOver = false;
      const { leader } = await quorate.getLeader();
      const [took] = await Promise.all([
        readLargeTrace(quorate.cluster.node(leader).http, () => isOver),
        measure(loads.largeRead, round, ourTurn, openLoop(own / 2)).finally(() => (isOver = true)),
      ]);
      largeTraceReads.push(...took);
    });
  }

  const etcdPeaks = peaks.map(
    (inFlight) =>
      summarizeRounds(
        phases
          .filter(({ of, name }) => of === 'etcd' && name === loads.peak(inFlight))
          .map(({ load }) => load.bytesPerSecond),
      ).median,
  );
  const halfOfEtcdBytesPerSecond = Math.max(...etcdPeaks) / 2;
  for (let round = 1; round <= rounds; round += 1) {
    await stage.withEtcd(async (etcd) => {
      const ourTurn = [quorate, etcd] as const;
      const theirTurn = [etcd, quorate] as const;
      await etcd.load({ seconds: etcdWarmUpSeconds, ...closedLoop(sameBytes(peaks[0])) });
      await measure(loads.halfEtcd, round, ourTurn, openLoop(halfOfEtcdBytesPerSecond));
      await measure(loads.halfEtcd, round, theirTurn, openLoop(halfOfEtcdBytesPerSecond));
    });
  }
  return { phases, disk, halfOfEtcdBytesPerSecond, etcdDisk, largeTraceReads };

  /** The number of puts with as many bytes as `inFlight` exports. */
  function sameBytes(inFlight: number): number {
    return Math.ceil((inFlight * quorate.generator.bytesPerRequest) / etcdValueBytes);
  }
}

// Stores one trace of 100,000 realistic spans, and then reads it repeatedly while other load goes on (rule D4).

const spansTotal = 100_000;
const spansPerExport = 500;
const sendersAtOnce = 4;
const timeoutMs = 30_000;
const traceId = '7261636520666f722074686520626e68';

/**
 * Sends the trace, a few exports at a time, so that it is spread over many blocks. Resolves with what was acknowledged.
 */
async function storeLargeTrace(url: string): Promise<{ spans: number; otlpBytes: number }> {
  const exports = spansTotal / spansPerExport;
  const workload = new OtlpWorkload({ seed: 7, batches: exports, spansPerBatch: spansPerExport, startMs: Date.now() });
  const client = new HttpClient(url);
  const left = Array.from({ length: exports }, (_, n) => n).values();
  let otlpBytes = 0;
  const send = async (): Promise<void> => {
    for (const index of left) {
      const body = workload.body(index);
      const { spanCount, spans } = walkExport(body, limits);
      for (const at of spans.traceIdAt.subarray(0, spanCount)) body.write(traceId, at, 'hex');
      const status = await postExport(client, body, timeoutMs);
      if (status !== 200) throw new Error(`an export of the large trace was answered ${status}`);
      otlpBytes += body.length;
    }
  };
  try {
    await Promise.all(Array.from({ length: sendersAtOnce }, send));
    return { spans: spansTotal, otlpBytes };
  } finally {
    client.close();
  }
}

/** Reads all pages of the trace as JSON, repeatedly, until `isStopped`. Resolves with the time of each read, ms. */
async function readLargeTrace(url: string, isStopped: () => boolean): Promise<number[]> {
  const client = new HttpClient(url);
  const took: number[] = [];
  try {
    while (!isStopped()) {
      const since = performance.now();
      let path: string | undefined = `/api/v1/traces/${traceId}`;
      while (path !== undefined) {
        const { status, headers }: HttpAnswer = await client.send({ path, timeoutMs });
        if (status !== 200) throw new Error(`a page of the large trace was answered ${status}`);
        path = /<([^>]+)>/.exec([headers['link']].join())?.[1];
      }
      took.push(performance.now() - since);
      await nextTurn();
    }
  } finally {
    client.close();
  }
  return took;
}

// Measures the limit of the disk: how long an append with fdatasync takes, by size, when nothing else writes.

/** A block with one export, a value of etcd, an export as received, a group of exports at peak. */
const probeSizes = [24 * KiB, 64 * KiB, 144 * KiB, 512 * KiB] as const;
/** The size whose median is part of the target for ack latency. */
export const barProbe = probeSizes[0];

export interface DiskLimit {
  readonly bytes: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly bytesPerSecond: number;
}

/** Appends `appends` times for each size, to a temporary file in `directory`. */
function diskLimit(directory: string, appends: number): DiskLimit[] {
  return probeSizes.map((bytes) => {
    const path = join(directory, 'sync-probe');
    const file = openSync(path, 'a');
    const block = Buffer.alloc(bytes, 7);
    const samples: number[] = [];
    try {
      for (let n = 0; n < appends; n += 1) {
        const before = performance.now();
        writeSync(file, block);
        fdatasyncSync(file);
        samples.push(performance.now() - before);
      }
    } finally {
      closeSync(file);
      unlinkSync(path);
    }
    const { p50, p99 } = summarizeLatency(samples);
    const total = samples.reduce((sum, ms) => sum + ms, 0);
    return { bytes, p50Ms: p50, p99Ms: p99, bytesPerSecond: (bytes * appends * 1_000) / total };
  });
}
