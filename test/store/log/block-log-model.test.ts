/**
 * Model-based tests that compare the block log with a plain array, on a disk that crashes and loses data. Invariants
 * are defined in test/sim/invariants.ts.
 */
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { createVoterConfiguration } from '../../../src/raft/configuration.ts';
import {
  asHash,
  asIndex,
  asReplicaId,
  asTerm,
  type Entry,
  emptyLog,
  type LogBase,
  type LogPosition,
  type LogWrite,
} from '../../../src/raft/types.ts';
import { BlockLog } from '../../../src/store/log/block-log.ts';
import { getPosition } from '../../../src/store/log/entry.ts';
import { baseKey, entriesEndKey, entryKey, parseEntryKey } from '../../../src/store/log/log-keys.ts';
import { SimulatedMachine } from '../simulated-machine.ts';
import { makeEntriesAfter } from '../entry-fixtures.ts';

const bootstrapOptions = {
  clusterId: 'c1',
  configuration: createVoterConfiguration([asReplicaId('n1#a')]),
  formatLevel: 1,
};
const smallLimits = { maxCacheBytes: 250, maxBatchBytes: 450 };

const formatHashes = (entries: readonly Entry[]): string => entries.map(({ hash }) => hash.slice(0, 8)).join(' ');

/** A log whose entries follow the position `start`. */
interface Model {
  readonly start: LogPosition;
  readonly entries: readonly Entry[];
}
const emptyModel: Model = { start: emptyLog, entries: [] };
const formatModel = ({ start, entries }: Model): string =>
  `${start.index} ${start.hash.slice(0, 8)}: ${formatHashes(entries)}`;
const getEnd = ({ start, entries }: Model): LogPosition => (entries.length === 0 ? start : getLastPosition(entries));

const makeBase = (position: LogPosition): LogBase => ({
  position,
  timeMs: 5,
  configuration: bootstrapOptions.configuration,
  configurationIndex: emptyLog.index,
  formatLevel: 1,
});

async function open(machine: SimulatedMachine): Promise<BlockLog> {
  const kvStore = await machine.wait(machine.platform.disk.openKeyValue('log'));
  return machine.wait(BlockLog.open({ kvStore, ...smallLimits }));
}

async function readAllEntries(machine: SimulatedMachine, log: BlockLog): Promise<Entry[]> {
  const entries: Entry[] = [];
  const baseIndex = log.base?.position.index ?? 0;
  while (baseIndex + entries.length < log.last.index) {
    const first = asIndex(baseIndex + entries.length + 1);
    entries.push(...(await machine.wait(log.readRange(first, log.last.index, machine.random.below(300)))));
  }
  return entries;
}

type Step =
  | { readonly do: 'stage'; readonly truncateCount: number; readonly count: number }
  | { readonly do: 'flush' | 'read' | 'delete' }
  | { readonly do: 'trim' | 'install'; readonly by: number }
  | { readonly do: 'events'; readonly count: number }
  | { readonly do: 'crash'; readonly kind: 'process' | 'power' };

const anySteps = fc.array(
  fc.oneof<fc.WeightedArbitrary<Step>[]>(
    {
      weight: 6,
      arbitrary: fc.record({
        do: fc.constant('stage' as const),
        truncateCount: fc.nat(4),
        count: fc.integer({ min: 1, max: 5 }),
      }),
    },
    { weight: 5, arbitrary: fc.record({ do: fc.constant('flush' as const) }) },
    { weight: 3, arbitrary: fc.record({ do: fc.constant('events' as const), count: fc.nat(3) }) },
    { weight: 2, arbitrary: fc.record({ do: fc.constant('read' as const) }) },
    { weight: 2, arbitrary: fc.record({ do: fc.constant('delete' as const) }) },
    { weight: 2, arbitrary: fc.record({ do: fc.constant('trim' as const), by: fc.nat(5) }) },
    { weight: 1, arbitrary: fc.record({ do: fc.constant('install' as const), by: fc.nat(3) }) },
    {
      weight: 1,
      arbitrary: fc.record({
        do: fc.constant('crash' as const),
        kind: fc.constantFrom('process' as const, 'power' as const),
      }),
    },
  ),
  { maxLength: 40 },
);

describe('block log model', () => {
  test('the log always equals what was staged, and a crash leaves one of the intermediate states', async () => {
    await fc.assert(
      fc.property(fc.nat(), anySteps, async (seed, steps) => {
        const machine = new SimulatedMachine(seed);
        let log = await open(machine);
        await machine.wait(log.bootstrap(bootstrapOptions));
        let staged = emptyModel;
        /** The states that the disk may be in: the last flushed one, and one for each entry or base staged since. */
        let states: Model[] = [staged];
        let flushing: Promise<void> | null = null;
        let term = 1;
        let sequence = 0;
        const transitionTo = (next: Model): void => {
          staged = next;
          states.push(next);
        };

        for (const step of steps) {
          switch (step.do) {
            case 'stage': {
              const retained = staged.entries.slice(0, Math.max(0, staged.entries.length - step.truncateCount));
              const truncates = retained.length < staged.entries.length;
              if (truncates) term += 1;
              const before = { ...staged, entries: retained };
              const entries = makeEntriesAfter(getEnd(before), Array<number>(step.count).fill(term), 'x'.repeat(30));
              const write: LogWrite = {
                sequence: (sequence += 1),
                truncateFrom: truncates ? asIndex(getEnd(before).index + 1) : null,
                entries,
              };
              log.stage(write);
              entries.forEach((_, i) =>
                transitionTo({ ...before, entries: [...retained, ...entries.slice(0, i + 1)] }),
              );
              break;
            }
            case 'trim': {
              const upTo = staged.entries[step.by];
              if (upTo === undefined) break;
              const start = getPosition(upTo);
              log.stage({ sequence: (sequence += 1), base: makeBase(start), replacesLog: false });
              transitionTo({ start, entries: staged.entries.slice(step.by + 1) });
              break;
            }
            case 'install': {
              // The new base is either past the end of the log, or conflicts with an existing entry.
              const index = asIndex(Math.max(staged.start.index + 1, getEnd(staged).index - 1 + step.by));
              term += 1;
              const start = { index, term: asTerm(term), hash: asHash(`${term}`.padStart(32, 'f')) };
              log.stage({ sequence: (sequence += 1), base: makeBase(start), replacesLog: true });
              transitionTo({ start, entries: [] });
              break;
            }
            case 'delete':
              await machine.wait(log.compactor.deleteTrimmedEntries());
              break;
            case 'flush': {
              if (flushing !== null) await machine.wait(flushing);
              if (!log.hasStagedWrites) break;
              const flushed = log.flush();
              const before = states;
              flushing = flushed.then(({ position }) => {
                const durableState = before.findIndex(
                  (state) => getEnd(state).hash === position.hash && state.start.index === log.durableBase,
                );
                expect(durableState).toBeGreaterThan(0);
                states = states.slice(durableState);
                flushing = null;
              });
              flushing.catch(() => undefined);
              break;
            }
            case 'events':
              await machine.runEvents(step.count);
              break;
            case 'read':
              expect(formatHashes(await readAllEntries(machine, log))).toBe(formatHashes(staged.entries));
              break;
            case 'crash': {
              machine.crash(step.kind);
              flushing = null;
              log = await open(machine);
              expect([log.recoveryResult.reason, log.recoveryResult.droppedCount]).toEqual([null, 0]);
              staged = { start: log.base?.position ?? emptyLog, entries: await readAllEntries(machine, log) };
              expect(states.map(formatModel)).toContain(formatModel(staged));
              states = [staged];
              break;
            }
            default:
              step satisfies never;
          }
          expect([log.base?.position, log.last]).toEqual([staged.start, getEnd(staged)]);
        }
        if (flushing !== null) await machine.wait(flushing);
        while (log.hasStagedWrites) await machine.wait(log.flush());
        while ((await machine.wait(log.compactor.deleteTrimmedEntries())) > 0);
        const onDisk = machine.disk.entries('log').flatMap(([key]) => parseEntryKey(key) ?? []);
        expect(onDisk.filter((index) => index <= staged.start.index)).toEqual([]);
        machine.crash('power');
        expect(formatHashes(await readAllEntries(machine, await open(machine)))).toBe(formatHashes(staged.entries));
      }),
      { numRuns: 200 },
    );
  });

  test.each(['dropBatch', 'cutLog', 'flipBit'] as const)(
    '%s: opening recovers a gapless prefix of the log in which every entry verifies (invariant X1)',
    async (fault) => {
      await fc.assert(
        fc.property(fc.nat(), fc.integer({ min: 1, max: 12 }), async (seed, batches) => {
          const machine = new SimulatedMachine(seed);
          const log = await open(machine);
          await machine.wait(log.bootstrap(bootstrapOptions));
          const written: Entry[] = [];
          for (let batch = 1; batch <= batches; batch += 1) {
            const entries = makeEntriesAfter(
              getLastPosition(written),
              Array<number>(1 + machine.random.below(3)).fill(1),
            );
            log.stage({ sequence: batch, truncateFrom: null, entries });
            await machine.wait(log.flush());
            written.push(...entries);
          }
          const range = { gte: entryKey(0), lt: entriesEndKey };
          if (fault === 'dropBatch') machine.disk.dropBatch('log', machine.random.below(batches));
          else if (fault === 'cutLog') machine.disk.truncateWal('log', machine.random.below(batches + 1));
          else machine.disk.flipBit('log', range);
          machine.crash('process');
          const reopened = await open(machine);
          const recovered = await readAllEntries(machine, reopened);
          expect(formatHashes(written).startsWith(formatHashes(recovered))).toBe(true);
          const { droppedCount, reason } = reopened.recoveryResult;
          // Corruption is distinguished from absence: dropped entries come with a reason, and a clean truncation has
          // none.
          expect(reason === null).toBe(fault === 'cutLog' || droppedCount === 0);
          if (fault === 'flipBit') expect(recovered.length + droppedCount).toBe(written.length);
          // The dropped entries do not reappear on the next open.
          machine.crash('power');
          expect((await open(machine)).recoveryResult).toMatchObject({
            droppedCount: 0,
            reason: null,
            verifiedEnd: getLastPosition(recovered),
          });
        }),
        { numRuns: 60 },
      );
    },
  );

  test('verifies only the requested tail on open, and detects older corruption on read', async () => {
    const machine = new SimulatedMachine(1);
    const log = await open(machine);
    await machine.wait(log.bootstrap(bootstrapOptions));
    const written = makeEntriesAfter(emptyLog, Array<number>(30).fill(1), 'x'.repeat(100));
    log.stage({ sequence: 1, truncateFrom: null, entries: written });
    while (log.hasStagedWrites) await machine.wait(log.flush());
    const corruptAndOpen = async (verifyBytes: number): Promise<BlockLog> => {
      machine.disk.flipBit('log', { gte: entryKey(5), lt: entryKey(6) });
      machine.crash('process');
      const kvStore = await machine.wait(machine.platform.disk.openKeyValue('log'));
      return machine.wait(BlockLog.open({ kvStore, verifyBytes }));
    };
    const shallow = await corruptAndOpen(1_000);
    expect(shallow.last.index).toBe(30);
    await expect(machine.wait(shallow.read(asIndex(5)))).rejects.toThrow('log entry 5 is corrupt');
    expect((await corruptAndOpen(1e6)).recoveryResult).toMatchObject({ verifiedEnd: { index: 4 }, droppedCount: 26 });
  });

  test('extends verification by verifyBytes below each corrupt entry', async () => {
    const machine = new SimulatedMachine(1);
    const log = await open(machine);
    await machine.wait(log.bootstrap(bootstrapOptions));
    const written = makeEntriesAfter(emptyLog, Array<number>(30).fill(1), 'x'.repeat(100));
    log.stage({ sequence: 1, truncateFrom: null, entries: written });
    while (log.hasStagedWrites) await machine.wait(log.flush());
    for (const index of [28, 23]) machine.disk.flipBit('log', { gte: entryKey(index), lt: entryKey(index + 1) });
    machine.crash('process');
    const kvStore = await machine.wait(machine.platform.disk.openKeyValue('log'));
    const { recoveryResult } = await machine.wait(BlockLog.open({ kvStore, verifyBytes: 1_000 }));
    expect(recoveryResult).toMatchObject({ verifiedEnd: { index: 22 }, droppedCount: 8 });
    expect(recoveryResult.reason).toContain('log entry 23 is corrupt');
  });

  test('drops an entry with a valid checksum but a wrong payload hash', async () => {
    const machine = new SimulatedMachine(1);
    const log = await open(machine);
    await machine.wait(log.bootstrap(bootstrapOptions));
    const written = makeEntriesAfter(emptyLog, [1, 1, 1]);
    const forged = { ...(written[1] as Entry), payload: new Uint8Array(9) };
    log.stage({ sequence: 1, truncateFrom: null, entries: [written[0] as Entry, forged, written[2] as Entry] });
    await machine.wait(log.flush());
    machine.crash('process');
    expect((await open(machine)).recoveryResult).toMatchObject({ verifiedEnd: { index: 1 }, droppedCount: 2 });
  });

  test.each([
    ['is corrupt', (machine: SimulatedMachine) => machine.disk.flipBit('log', { gte: baseKey, lt: entryKey(0) })],
    ['is missing', (machine: SimulatedMachine) => machine.disk.dropBatch('log', 1)],
  ])('reports a base record that %s, keeps all entries, and can bootstrap again', async (problem, injectFault) => {
    const machine = new SimulatedMachine(2);
    const log = await open(machine);
    await machine.wait(log.bootstrap(bootstrapOptions));
    const written = makeEntriesAfter(emptyLog, [1, 1, 2]);
    log.stage({ sequence: 1, truncateFrom: null, entries: written });
    await machine.wait(log.flush());
    injectFault(machine);
    machine.crash('process');
    const reopened = await open(machine);
    expect([reopened.base, reopened.recoveryResult.droppedCount]).toEqual([null, 0]);
    expect(reopened.recoveryResult.reason).toContain(`log base record ${problem}`);
    await machine.wait(reopened.bootstrap(bootstrapOptions));
    expect(reopened.last).toEqual(getLastPosition(written));
  });
});

function getLastPosition(entries: readonly Entry[]): typeof emptyLog {
  const entry = entries.at(-1);
  return entry === undefined ? emptyLog : getPosition(entry);
}
