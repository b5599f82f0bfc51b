/** Tests the budget table on a synthetic run: verdicts at and just beyond each target, and missing measurements. */
import { describe, expect, test } from 'vitest';
import { buildBudgetRows } from '../../bench/budget.ts';
import type { BudgetRow } from '../../bench/budget.ts';
import type { SystemName } from '../../bench/harness/system-under-test.ts';
import type { LoadResult } from '../../bench/load/load-messages.ts';
import type { Phase } from '../../bench/harness/phases.ts';
import { renderReport } from '../../bench/report.ts';
import type { BenchResult } from '../../bench/registry.ts';
import { phaseNames, peakConcurrencies } from '../../bench/sections/etcd-comparison.ts';

const MB = 1e6;
const noLatency = { count: 0, p50: Number.NaN, p99: Number.NaN, max: Number.NaN };

type PhaseOverrides = Omit<Partial<Phase>, 'load'> & { load?: Partial<LoadResult> };

function createPhase(name: string, system: SystemName, round: number, overrides: PhaseOverrides = {}): Phase {
  const load: LoadResult = {
    spansPerSecond: 1_000,
    bytesPerSecond: 10 * MB,
    spansAcked: 1_000,
    bytesAcked: 283_000,
    ack: { count: 10, p50: 2, p99: 4, max: 5 },
    lookup: noLatency,
    lookupsWrong: 0,
    refused: {},
    retries: {},
    errors: {},
    skipped: 0,
    generatorCores: 0.25,
    ...overrides.load,
  };
  return {
    name,
    of: system,
    round,
    cpuUsPerSpan: 5,
    cpuCores: 1,
    leaderLoopDelayP99Ms: 3,
    memoryMiB: { n1: 100 },
    idleOtherCores: 0.01,
    elections: 0,
    ...overrides,
    load,
  };
}

/** Creates a one-round result. The overrides apply to each system's phase called `name`. */
function createResult(
  name = '',
  quorateOverrides: PhaseOverrides = {},
  etcdOverrides: PhaseOverrides = {},
): BenchResult {
  const names = [
    ...peakConcurrencies.map(phaseNames.peak),
    phaseNames.half,
    phaseNames.serial,
    phaseNames.halfEtcd,
    phaseNames.largeRead,
  ];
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
      phases: names.flatMap((phaseName) => [
        createPhase(phaseName, 'Quorate', 1, phaseName === name ? quorateOverrides : {}),
        createPhase(phaseName, 'etcd', 1, phaseName === name ? etcdOverrides : {}),
      ]),
      disk: [[{ bytes: 24 * 1024, p50Ms: 1, p99Ms: 2, bytesPerSecond: 20 * MB }]],
      halfOfEtcdBytesPerSecond: 5 * MB,
      largeTraceReads: [],
    },
  };
}

function findRow(result: BenchResult, label: string): BudgetRow {
  const match = buildBudgetRows(result).find((row) => row.label.startsWith(label));
  if (match === undefined) throw new Error(`there is no row ${label}`);
  return match;
}

test('reports throughput without a target, relative to etcd in the same round', () => {
  const match = findRow(
    createResult(phaseNames.peak(peakConcurrencies[0]), { load: { bytesPerSecond: 40 * MB } }),
    'CP ingest, 16',
  );
  expect(match).toMatchObject({ ratio: { median: 4 }, target: '' });
  expect(match).not.toHaveProperty('meetsTarget');
});

describe('budget targets', () => {
  test('derives the ack p50 target from disk latency, and compares p99 with etcd', () => {
    const withAckLatency = (p50: number, p99: number): BenchResult =>
      createResult(
        phaseNames.halfEtcd,
        { load: { ack: { count: 9, p50, p99, max: p99 } } },
        { load: { ack: { count: 9, p50: 5, p99: 20, max: 20 } } },
      );
    expect(findRow(withAckLatency(6, 10), 'ack p50')).toMatchObject({
      target: '<= 6.00 (3 fdatasync + 3)',
      meetsTarget: true,
    });
    expect(findRow(withAckLatency(6.1, 10), 'ack p50')).toMatchObject({ meetsTarget: false });
    expect(findRow(withAckLatency(6, 10), 'ack p99')).toMatchObject({ ratio: { median: 0.5 }, target: '' });
  });

  test('reports the memory of the largest node in the worst phase, in MB', () => {
    const row = findRow(createResult(phaseNames.half, { memoryMiB: { n1: 10, n2: 250 } }), 'peak memory');
    expect(row.quorate?.median).toBeCloseTo(262.1, 1);
  });

  test('gives a row without a measurement a note and no verdict', () => {
    const { load: _, ...withoutLoad } = createResult();
    for (const row of buildBudgetRows(withoutLoad)) {
      expect(row).not.toHaveProperty('meetsTarget');
      expect(row.note, row.label).toBeTruthy();
    }
  });

  test('fails the failover target if an acknowledged span is missing, regardless of speed', () => {
    const failover = {
      rounds: [{ noticedMs: 1, electedMs: 2, terms: 1 }],
      firstAckMs: [300, 500],
      missing: 1,
      spans: 10,
    };
    const row = findRow({ ...createResult(), failover }, 'leader killed');
    expect([row.quorate?.median, row.meetsTarget]).toEqual([500, false]);
    expect(findRow({ ...createResult(), failover: { ...failover, missing: 0 } }, 'leader killed')).toMatchObject({
      meetsTarget: true,
    });
  });
});

test('requires other clients to keep 90% of their goodput next to a rate-limited client', () => {
  const createPhases = (megabytes: number): Phase[] => [
    createPhase('', 'Quorate', 1, { load: { bytesPerSecond: megabytes * MB } }),
  ];
  const renderWithGoodput = (above: number): string => {
    const others = [{ load: 'some load', within: createPhases(10), above: createPhases(above) }];
    return renderReport({ ...createResult(), lock: { price: [], others, refused: 7, greedyCores: 0.1 } });
  };
  expect(renderWithGoodput(9)).toMatch(/some load +10\.0 +9\.00 +0\.90 \(0\.90\.\.0\.90\) +met/);
  expect(renderWithGoodput(8.9)).toMatch(/some load .* MISSED/);
});
