/**
 * A differential test of the simulated disk. Real LevelDB files are truncated, zeroed, bit-flipped and deleted, and the
 * simulated disk must be able to reproduce every outcome, so that the simulator's results hold on real disks (rule I2
 * in docs/protocol.md). damage/possible-faults.ts describes the faults, such as `cutLog` and `forget`. `SEED=n` repeats
 * a run.
 *
 * Cited invariants are in test/sim/invariants.ts.
 */
import { cpSync, existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { limits } from '../../src/common/limits.ts';
import { openLevel } from '../../src/platform/real/key-value.ts';
import { fromByteKey } from '../sim/platform/sorted-byte-map.ts';
import { deepTest, isDeep } from '../support/depth.ts';
import { testSeed as seed, SeededRandom } from '../support/seeded-random.ts';
import { StoreInspector } from './damage/store-inspector.ts';
import { generateDamages, applyDamage, type FileDamage, type FileKind } from './damage/file-damage.ts';
import type { WriteHistory, Write } from './damage/history.ts';
import { collectWrittenEntries, findWrongEntry, type LogOutcome, type WrongEntry } from './damage/log-outcome.ts';
import { explainOutcome, type Fault, type FaultName, type StoreOutcome } from './damage/outcome.ts';
import { findImpossibleFault, possibleFaults } from './damage/possible-faults.ts';
import { listWrittenKeys, reproduceFaults, isSameOutcome } from './damage/reproduce.ts';
import { buildStores, type RealStore } from './damage/stores.ts';

/**
 * The number of cases per file, besides deleting it. Raise it to find rare outcomes; `DAMAGE_TABLE=1` prints the
 * frequency of each outcome.
 */
const damagesPerFile = Number(process.env['DAMAGES'] ?? (isDeep ? 9 : 2));
const setupTimeoutMs = 600_000 + damagesPerFile * 10_000;
/**
 * How many bytes at the end of a log are verified when it is opened. `all` covers these small logs completely, and
 * `end` leaves most of each log unverified, as in production.
 */
const verifyBytes = { all: limits.logVerifyBytes, end: 8 * 1024 };

interface Case {
  readonly name: string;
  readonly kind: FileKind;
  readonly method: FileDamage['method'];
  /** Null if no combination of faults explains the outcome. */
  readonly faults: Fault[] | null;
  /** Whether the simulated store returns the same results after these faults. */
  readonly isReproduced: boolean;
  readonly log: {
    readonly outcome: LogOutcome;
    readonly verified: 'all' | 'end';
    readonly wrongEntry: WrongEntry | null;
  } | null;
}

const random = new SeededRandom(seed);
const inspector = new StoreInspector();
let root = '';
let stores: RealStore[] = [];
const cases: Case[] = [];

/** Copies the store, applies `change` to the copy, runs `inspect` on it, and removes it. */
async function withCopy<Result>(
  { path }: RealStore,
  change: (copy: string) => void | Promise<void>,
  inspect: (copy: string) => Promise<Result>,
): Promise<Result> {
  const copy = join(root, 'copy');
  cpSync(path, copy, { recursive: true });
  try {
    await change(copy);
    return await inspect(copy);
  } finally {
    rmSync(copy, { recursive: true });
  }
}

function inspectStoreCopy(store: RealStore, change: (copy: string) => void | Promise<void>): Promise<StoreOutcome> {
  return withCopy(store, change, (copy) => inspector.inspectStore(copy, store.options, listWrittenKeys(store.history)));
}

async function inspectLogCopy(store: RealStore, change: (copy: string) => void): Promise<Case['log']> {
  if (store.kind !== 'log') return null;
  const verified = random.pick(['all', 'end'] as const);
  const outcome = await withCopy(store, change, (copy) =>
    inspector.inspectLog(copy, store.options, verifyBytes[verified]),
  );
  const wrongEntry = outcome.kind === 'opened' ? findWrongEntry(collectWrittenEntries(store.history), outcome) : null;
  return { outcome, verified, wrongEntry };
}

beforeAll(async () => {
  // Use tmpfs if it is available, because sync latency is irrelevant here.
  root = mkdtempSync(join(existsSync('/dev/shm') ? '/dev/shm' : tmpdir(), 'quorate-damage-'));
  stores = await buildStores(root, random);
  for (const store of stores) {
    for (const damage of generateDamages(store.path, damagesPerFile, random)) {
      const change = (copy: string): void => applyDamage(copy, damage);
      const outcome = await inspectStoreCopy(store, change);
      const faults = explainOutcome(store.history, outcome);
      const isReproduced = faults !== null && isSameOutcome(outcome, await reproduceFaults(store.history, faults));
      const { file, kind, method, offset, extent } = damage;
      const name = `${store.name}/${file}: ${method} at ${offset}, ${extent}`;
      cases.push({ name, kind, method, faults, isReproduced, log: await inspectLogCopy(store, change) });
    }
  }
}, setupTimeoutMs);

afterAll(() => {
  if (process.env['DAMAGE_TABLE'] !== undefined) console.log(formatOutcomeCounts(cases));
  inspector.close();
  rmSync(root, { recursive: true, force: true });
});

/** Formats one line for each kind of damage, with the frequency of each outcome in the store and in the block log. */
function formatOutcomeCounts(allCases: readonly Case[]): string {
  const counts = new Map<string, Map<string, number>>();
  for (const { kind, method, faults, log } of allCases) {
    const row = counts.get(`${kind} ${method}`) ?? new Map<string, number>();
    counts.set(`${kind} ${method}`, row);
    const storeOutcomes =
      faults === null ? ['unexplained'] : faults.length === 0 ? ['intact'] : faults.map(({ fault }) => fault);
    const wrongEntryLabels =
      log?.wrongEntry === null || log === null
        ? []
        : [log.wrongEntry.wasReplaced ? 'log: replaced entry' : 'log: WRONG'];
    const openOutcomes = log === null ? [] : [`log: ${log.outcome.kind}`];
    for (const label of new Set(['damages', ...storeOutcomes, ...openOutcomes, ...wrongEntryLabels]))
      row.set(label, (row.get(label) ?? 0) + 1);
  }
  const lines = [...counts].map(([damage, row]) => `${damage}: ${[...row].map((entry) => entry.join(' ')).join(', ')}`);
  return lines.sort().join('\n');
}

/** Lists the outcomes that the simulated disk could not produce with only the allowed faults. */
function listImpossibleOutcomes(allowed: (kind: FileKind) => readonly FaultName[]): string[] {
  return cases.flatMap(({ name, kind, faults }) => {
    const fault = findImpossibleFault(faults, allowed(kind));
    return fault === null ? [] : [`${name}: ${fault}`];
  });
}

function countCasesWithFault(fault: FaultName): number {
  return cases.filter(({ faults }) => faults?.some((candidate) => candidate.fault === fault)).length;
}

describe(`damaged LevelDB files, seed ${seed}`, () => {
  it('show no faults in the undamaged control case', async () => {
    for (const store of stores) {
      const outcome = await inspectStoreCopy(store, () => undefined);
      expect([store.name, explainOutcome(store.history, outcome)]).toEqual([store.name, []]);
    }
  });

  it('produce only outcomes that the simulated disk can produce (invariant X6)', () => {
    expect(listImpossibleOutcomes((kind) => possibleFaults[kind])).toEqual([]);
  });

  it('return the same results as the simulated store after the same faults', () => {
    expect(cases.filter(({ isReproduced }) => !isReproduced).map(({ name }) => name)).toEqual([]);
  });

  // These frequencies require the full number of cases.
  if (isDeep)
    it.each<[description: string, fault: FaultName, minCount: number]>([
      ['lose the newest batches', 'cutLog', 5],
      ['lose batches in the middle', 'vanish', 3],
      ['lose everything', 'lose', 2],
      ['flip a bit of a value', 'flipBit', 3],
      ['prevent the store from opening', 'refuse', 20],
      ['fail reads', 'failReads', 5],
    ])('sometimes %s, which the simulated disk could not reproduce without that fault', (_, fault, minCount) => {
      expect(countCasesWithFault(fault)).toBeGreaterThanOrEqual(minCount);
      expect(
        listImpossibleOutcomes((kind) => possibleFaults[kind].filter((candidate) => candidate !== fault)).length,
      ).toBeGreaterThanOrEqual(minCount);
    });

  deepTest('often lose no data', () => {
    expect(cases.filter(({ faults }) => faults?.length === 0).length).toBeGreaterThanOrEqual(5);
  });

  it('sometimes produce outcomes that lost batches and flipped bits alone cannot explain', () => {
    expect(listImpossibleOutcomes(() => ['lose', 'cutLog', 'vanish', 'flipBit'])).not.toEqual([]);
  });
});

describe('explainOutcome on a real store', () => {
  const getStore = (name: string): RealStore => {
    const store = stores.find((candidate) => candidate.name === name);
    if (store === undefined) throw new Error(`there is no store ${name}`);
    return store;
  };
  /** Applies `writes` to a copy, and returns the first fault that a damaged write-ahead log cannot explain, or null. */
  const classify = async (
    store: RealStore,
    history: WriteHistory,
    writes: readonly Write[],
  ): Promise<string | null> => {
    const outcome = await inspectStoreCopy({ ...store, history: [...history] }, async (copy) => {
      const keyValue = await openLevel(copy, store.options);
      const operations = writes.map(({ key, value }) =>
        value === undefined
          ? ({ type: 'del', key: fromByteKey(key) } as const)
          : ({ type: 'put', key: fromByteKey(key), value: fromByteKey(value) } as const),
      );
      await keyValue.batch(operations, { sync: true });
      await keyValue.close();
    });
    return findImpossibleFault(explainOutcome(history, outcome), possibleFaults.wal);
  };
  const lastBatch: Write[] = [
    { key: 'p', value: 'value of p' },
    { key: 'q', value: 'value of q' },
  ];

  it.each(['log-wal', 'index-wal'])('%s: accepts a batch that is complete or absent', async (name) => {
    const store = getStore(name);
    expect(await classify(store, [...store.history, lastBatch], lastBatch)).toBeNull();
    expect(await classify(store, [...store.history, lastBatch], [])).toBeNull();
  });

  it.each(['log-wal', 'index-wal'])('%s: detects a partial batch', async (name) => {
    const store = getStore(name);
    expect(await classify(store, [...store.history, lastBatch], lastBatch.slice(1))).toBe('forget');
  });

  it.each(['log-wal', 'index-wal'])('%s: detects two swapped values', async (name) => {
    const store = getStore(name);
    const swapped = [
      { key: 'p', value: 'value of q' },
      { key: 'q', value: 'value of p' },
    ];
    expect(await classify(store, [...store.history, lastBatch], swapped)).toBe('misplace');
  });

  it.each(['log-wal', 'index-wal'])('%s: detects a value that was never written', async (name) => {
    const store = getStore(name);
    expect(
      await classify(store, [...store.history, lastBatch], [...lastBatch, { key: 'p', value: 'something else' }]),
    ).toBe('garble');
  });
});

describe('the block log on damaged files', () => {
  const listOpenedLogs = () =>
    cases.flatMap(({ name, kind, log }) =>
      log?.outcome.kind === 'opened' ? [{ name, kind, log, outcome: log.outcome }] : [],
    );

  it('opens or fails with a clear message, and crashes only on a damaged table', () => {
    for (const { name, kind, log } of cases) {
      if (log?.outcome.kind === 'refused') expect(log.outcome.message, name).toMatch(/the data directory/);
      if (log?.outcome.kind === 'died') expect(kind, name).toBe('table');
    }
  });

  it('never returns an entry that was not written at that index', () => {
    expect(
      listOpenedLogs()
        .filter(({ log }) => log.wrongEntry?.wasReplaced === false)
        .map(({ name }) => name),
    ).toEqual([]);
  });

  // The log can still return a replaced entry from below its verified tail, or if a damaged table makes point lookups
  // and scans disagree. Raft detects such an entry by its term: see test/store/log/replaced-entry.test.ts.
  it('never returns an entry that a conflict replaced, if the log was fully verified and no table is damaged', () => {
    const verified = listOpenedLogs().filter(({ kind, log }) => kind !== 'table' && log.verified === 'all');
    expect(
      verified.filter(({ log }) => log.wrongEntry !== null).map(({ name, log }) => [name, log.wrongEntry]),
    ).toEqual([]);
  });

  deepTest('returns no entries if its base record is lost', () => {
    const withoutBase = listOpenedLogs().filter(({ outcome }) => !outcome.isBootstrapped);
    expect(withoutBase.length).toBeGreaterThan(0);
    expect(withoutBase.filter(({ outcome }) => outcome.entries.length > 0)).toEqual([]);
  });

  deepTest('returns the intact entries of a partly corrupt log', () => {
    const partlyCorrupt = listOpenedLogs().filter(({ outcome }) => outcome.entries.some((entry) => 'damaged' in entry));
    expect(partlyCorrupt.length).toBeGreaterThan(0);
    for (const { name, outcome } of partlyCorrupt)
      expect(
        outcome.entries.some((entry) => 'hash' in entry),
        name,
      ).toBe(true);
  });
});
