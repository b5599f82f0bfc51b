/** The budget table out of a made-up run: verdicts at and beyond each bar, and missing figures. */
import { describe, expect, test } from 'vitest';
import { buildBudgetRows } from '../../bench/budget.ts';
import type { BudgetRow } from '../../bench/budget.ts';
import type { SystemName } from '../../bench/harness/system-under-test.ts';
import type { LoadResult } from '../../bench/load/load-messages.ts';
import type { Phase } from '../../bench/harness/phases.ts';
import { renderReport } from '../../bench/report.ts';
import type { BenchResult } from '../../bench/result.ts';
import { loads, peaks } from '../../bench/sections/rounds.ts';

const MB = 1e6;
const noLatency = { count: 0, p50: Number.NaN, p99: Number.NaN, max: Number.NaN };

function phase(
  name: string,
  of: SystemName,
  round: number,
  figures: Omit<Partial<Phase>, 'load'> & { load?: Partial<LoadResult> } = {},
): Phase {
  const load: LoadResult = {
    spansPerSecond: 1_000,
    bytesPerSecond: 10 * MB,
    spansAcked: 1_000,
    bytesAcked: 283_000,
    ack: { count: 10, p50: 2, p99: 4, max: 5 },
    acks: [],
    lookup: noLatency,
    lookupsWrong: 0,
    refused: {},
    retries: {},
    errors: {},
    skipped: 0,
    generatorCores: 0.25,
    ...figures.load,
  };
  return {
    name,
    of,
    round,
    cpuUsPerSpan: 5,
    cpuCores: 1,
    cpuSharePerServer: {},
    leaderLoopDelayP99Ms: 3,
    memoryMiB: { n1: 100 },
    writtenBytes: 0,
    idleOtherCores: 0.01,
    elections: 0,
    ...figures,
    load,
  };
}

/** A run of one round; `ours` and `theirs` change the phase that `name` names. */
function run(name = '', ours: Parameters<typeof phase>[3] = {}, theirs: Parameters<typeof phase>[3] = {}): BenchResult {
  const names = [...peaks.map(loads.peak), loads.half, loads.serial, loads.halfEtcd, loads.largeRead];
  return {
    commit: 'abc',
    startedAt: '2026-01-01T00:00:00.000Z',
    machine: {
      cpus: 2,
      cpuModel: 'a CPU',
      memoryMiB: 1_024,
      kernel: '6',
      node: 'v24',
      fileSystem: 'ext4',
      loadAverage: 0,
    },
    nodes: 3,
    rounds: 1,
    seconds: 1,
    bytesPerSpan: 283,
    spansPerBatch: 512,
    load: {
      phases: names.flatMap((each) => [
        phase(each, 'Quorate', 1, each === name ? ours : {}),
        phase(each, 'etcd', 1, each === name ? theirs : {}),
      ]),
      disk: [[{ bytes: 24 * 1024, p50Ms: 1, p99Ms: 2, bytesPerSecond: 20 * MB }]],
      halfOfEtcdBytesPerSecond: 5 * MB,
      etcdDisk: [{ storedShare: 2, writtenShare: 3 }],
      largeTraceReads: [],
    },
  };
}

function row(result: BenchResult, what: string): BudgetRow {
  const found = buildBudgetRows(result).find((each) => each.label.startsWith(what));
  if (found === undefined) throw new Error(`there is no row ${what}`);
  return found;
}

test('throughput has no bar, and is shown beside that of etcd in the same round', () => {
  const found = row(run(loads.peak(peaks[0]), { load: { bytesPerSecond: 40 * MB } }), 'CP ingest, 16');
  expect(found).toMatchObject({ ratio: { median: 4 }, target: '' });
  expect(found).not.toHaveProperty('holds');
});

describe('budget: a bar', () => {
  const peak = loads.peak(peaks[0]);

  test('of CPU time is absolute, whatever etcd takes', () => {
    expect(row(run(peak, { cpuUsPerSpan: 6 }, { cpuUsPerSpan: 1 }), 'CPU a span, all nodes')).toMatchObject({
      meetsTarget: true,
    });
    expect(row(run(peak, { cpuUsPerSpan: 6.01 }), 'CPU a span, all nodes')).toMatchObject({ meetsTarget: false });
  });

  test('of ack latency follows the disk for the median and etcd for the tail', () => {
    const at = (p50: number, p99: number): BenchResult =>
      run(
        loads.halfEtcd,
        { load: { ack: { count: 9, p50, p99, max: p99 } } },
        { load: { ack: { count: 9, p50: 5, p99: 20, max: 20 } } },
      );
    expect(row(at(6, 10), 'ack p50')).toMatchObject({ target: '<= 6.00 (3 fdatasync + 3)', meetsTarget: true });
    expect(row(at(6.1, 10), 'ack p50')).toMatchObject({ meetsTarget: false });
    expect(row(at(6, 10), 'ack p99')).toMatchObject({ ratio: { median: 0.5 }, meetsTarget: true });
    expect(row(at(6, 10.1), 'ack p99')).toMatchObject({ meetsTarget: false });
  });

  test('of memory is for the largest node in the worst phase, in MB', () => {
    const { ours } = row(run(loads.half, { memoryMiB: { n1: 10, n2: 250 } }), 'memory');
    expect(ours?.median).toBeCloseTo(262.1, 1);
  });

  test('that a run has no figure for never holds, and says why', () => {
    const { load: _, ...none } = run();
    for (const each of buildBudgetRows(none)) {
      expect(each).not.toHaveProperty('holds');
      expect(each.note, each.label).toBeTruthy();
    }
  });

  test('of a store too small for it says so', () => {
    const storage = {
      spans: 2_000_000,
      otlpBytes: 1_000,
      storedBytes: [250, 250, 240],
      writtenBytes: [500, 500, 500],
      memoryMiB: [1],
      warm: [{ count: 1, p50: 1, p99: 2, max: 2 }],
      cold: [],
      lookupsWrong: 0,
      elections: 0,
      restartMs: { clean: [400], killed: [1_400] },
    };
    const result = { ...run(), storage };
    expect(row(result, 'lookup p50, warm, 2.0 M')).toMatchObject({
      meetsTarget: true,
      note: 'the bar is meant for 10 M spans',
    });
    expect(row(result, 'lookup p99, cold')).not.toHaveProperty('holds');
    expect(row(result, 'restart to ready, killed')).toMatchObject({ meetsTarget: false });
    expect(row(result, 'stored bytes')).toMatchObject({ ours: { median: 25 }, meetsTarget: true });
    expect(row(result, 'bytes written')).toMatchObject({ ours: { median: 2 }, meetsTarget: true });
  });

  test('of failover fails with one acked span missing, however fast it was', () => {
    const failover = {
      rounds: [{ noticedMs: 1, electedMs: 2, terms: 1 }],
      firstAckMs: [300, 500],
      missing: 1,
      spans: 10,
    };
    expect(row({ ...run(), failover }, 'leader killed')).toMatchObject({ meetsTarget: false, ours: { median: 500 } });
    expect(row({ ...run(), failover: { ...failover, missing: 0 } }, 'leader killed')).toMatchObject({
      meetsTarget: true,
    });
  });
});

test('the lock: the others must keep nine tenths of what they get', () => {
  const at = (megabytes: number): Phase[] => [phase('', 'Quorate', 1, { load: { bytesPerSecond: megabytes * MB } })];
  const verdict = (above: number): string => {
    const others = [{ load: 'some load', within: at(10), above: at(above) }];
    return renderReport({ ...run(), lock: { price: [], others, refused: 7, greedyCores: 0.1 } });
  };
  expect(verdict(9)).toMatch(/some load +10\.0 +9\.00 +0\.90 \(0\.90\.\.0\.90\) +holds/);
  expect(verdict(8.9)).toMatch(/some load .* MISSED/);
});
