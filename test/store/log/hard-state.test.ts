/**
 * The hard state file holds two generations of the state, with two copies each. In the state, `promised` is the durable
 * tail, and `own` is the end of the local log. Rules are defined in docs/protocol.md.
 */
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import type { SlotFile } from '../../../src/platform/slot-file.ts';
import { createVoterConfiguration } from '../../../src/raft/configuration.ts';
import { asHash, asIndex, asReplicaId, asTerm, emptyLog } from '../../../src/raft/types.ts';
import type { HardState } from '../../../src/store/log/hard-state.ts';
import { HardStateFile, hardStateSlots } from '../../../src/store/log/hard-state.ts';

const { slotBytes, slotCount } = hardStateSlots;

/** An in-memory slot file. Writes wait for `gate`, and reject with `failure` if it is set. */
class MemorySlots implements SlotFile {
  readonly slotBytes = slotBytes;
  readonly slotCount = slotCount;
  slots: Uint8Array[];
  writes: { first: number; bytes: Uint8Array }[] = [];
  gate: Promise<void> = Promise.resolve();
  failure: Error | null = null;

  constructor(slots: readonly Uint8Array[] = Array.from({ length: slotCount }, () => new Uint8Array(slotBytes))) {
    this.slots = slots.map((slot) => slot.slice());
  }
  read(): Promise<Uint8Array[]> {
    return Promise.resolve(this.slots.map((slot) => slot.slice()));
  }
  async write(first: number, bytes: Uint8Array): Promise<void> {
    await this.gate;
    if (this.failure !== null) throw this.failure;
    this.writes.push({ first, bytes });
    for (let offset = 0; offset < bytes.length; offset += slotBytes)
      this.slots[first + offset / slotBytes] = bytes.slice(offset, offset + slotBytes);
  }
  close(): Promise<void> {
    return Promise.resolve();
  }
}

const makeState = (term: number): HardState => ({
  clusterId: 'c1',
  incarnation: '00ff',
  term: asTerm(term),
  vote: asReplicaId('n1#00ff'),
  promised: { index: asIndex(10 * term), term: asTerm(term), hash: asHash('ab'.repeat(16)) },
  commit: asIndex(term),
  modeEpoch: 0,
  own: null,
  formatLevel: 1,
  formatLevelWritten: 1,
  configuration: null,
});

/** Returns the slots of a file after writing the states for terms 1 to `terms`. */
async function createWrittenSlots(terms: number): Promise<MemorySlots> {
  const slots = new MemorySlots();
  const file = await HardStateFile.open(slots);
  for (let term = 1; term <= terms; term += 1) await file.write(makeState(term));
  return slots;
}

async function waitMicrotasks(count: number): Promise<void> {
  for (let turn = 0; turn < count; turn += 1) await Promise.resolve();
}

describe('hard state', () => {
  test('persists the committed configuration, and rejects an older one', async () => {
    const slots = new MemorySlots();
    const file = await HardStateFile.open(slots);
    const configuration = { index: asIndex(9), configuration: createVoterConfiguration([asReplicaId('n1#00ff')]) };
    await file.write({ ...makeState(2), configuration });
    expect((await HardStateFile.open(slots)).state).toEqual({ ...makeState(2), configuration });
    const older = { index: asIndex(8), configuration: configuration.configuration };
    expect(() => file.write({ ...makeState(3), configuration: older })).toThrow(
      'the committed configuration index must not decrease',
    );
  });

  test('a binary below the stored format level fails to open the file and leaves it unchanged (rule B4)', async () => {
    const slots = new MemorySlots();
    const file = await HardStateFile.open(slots);
    await file.write(makeState(1));
    await expect(HardStateFile.open(slots, 0)).rejects.toThrow(
      /hard state slot \d was written by a newer version \(format level 1\): start Quorate 0\.2\.0 or newer/,
    );
    await file.write({ ...makeState(2), formatLevelWritten: 99 });
    const before = slots.slots.map((slot) => Buffer.from(slot ?? []).toString('latin1'));
    await expect(HardStateFile.open(slots, 2)).rejects.toThrow(
      /hard state slot \d was written by a newer version \(format level 99\): start the version of Quorate that wrote it/,
    );
    expect(slots.slots.map((slot) => Buffer.from(slot ?? []).toString('latin1'))).toEqual(before);
    expect((await HardStateFile.open(slots, 99)).state).toMatchObject({ formatLevel: 1, formatLevelWritten: 99 });
    expect(() => file.write(makeState(3))).toThrow('the format level must not decrease');
  });

  test('reports a file that was never written as fresh', async () => {
    const file = await HardStateFile.open(new MemorySlots());
    expect([file.problem, file.state, file.counter]).toEqual(['fresh', null, 0]);
  });

  test('round-trips the state, and increments the counter on every write', async () => {
    const state = { ...makeState(3), clusterId: null, vote: null, promised: emptyLog, own: emptyLog, modeEpoch: 4 };
    const slots = new MemorySlots();
    const first = await HardStateFile.open(slots);
    await first.write(state);
    expect([first.state, first.counter]).toEqual([state, 1]);
    const second = await HardStateFile.open(slots);
    expect([second.problem, second.state]).toEqual(['none', state]);
    expect(second.counter).toBe(2);
  });

  test('a torn write always leaves either the old or the new state', async () => {
    for (const terms of [0, 1, 2, 3, 4]) {
      const before = await createWrittenSlots(terms);
      const after = new MemorySlots(before.slots);
      await (await HardStateFile.open(after)).write(makeState(terms + 1));
      const { first, bytes } = after.writes.at(-1) ?? { first: 0, bytes: new Uint8Array(0) };
      // Opening a file that has a state also writes it once.
      const opened = new MemorySlots(before.slots);
      await HardStateFile.open(opened);
      await fc.assert(
        fc.property(
          fc.array(fc.constantFrom('old', 'new', 'zero', 'noise'), { minLength: 2 * 8, maxLength: 2 * 8 }),
          fc.uint8Array({ minLength: 512, maxLength: 512 }),
          async (sectors, noise) => {
            const torn = new MemorySlots(opened.slots);
            sectors.forEach((content, sector) => {
              if (content === 'old') return;
              const offset = sector * 512;
              const source = { new: bytes.subarray(offset, offset + 512), zero: new Uint8Array(512), noise }[content];
              torn.slots[first + Math.floor(offset / slotBytes)]?.set(source, offset % slotBytes);
            });
            const file = await HardStateFile.open(torn);
            if (terms === 0 && file.state === null) expect(['fresh', 'unreadable']).toContain(file.problem);
            else expect([terms, terms + 1]).toContain(file.state?.term);
          },
        ),
        { numRuns: 60 },
      );
    }
  });

  test('one intact copy is enough to recover the new state', async () => {
    const slots = await createWrittenSlots(2);
    slots.slots[0]?.fill(0x5a);
    const file = await HardStateFile.open(slots);
    expect([file.problem, file.state?.term]).toEqual(['copy damaged', 2]);
  });

  test('opening repairs a corrupt copy', async () => {
    const slots = await createWrittenSlots(2);
    slots.slots[0]?.fill(0);
    await HardStateFile.open(slots);
    const reopened = await HardStateFile.open(slots);
    expect(reopened.state?.term).toBe(2);
    expect((await HardStateFile.open(slots)).problem).toBe('none');
  });

  test.each([
    ['garbage', 0x5a],
    ['zeros', 0],
  ])('reports a generation overwritten with %s, because it may have been the newest', async (_, fill) => {
    const slots = await createWrittenSlots(4);
    slots.slots[0]?.fill(fill);
    slots.slots[1]?.fill(fill);
    const file = await HardStateFile.open(slots);
    expect([file.problem, file.state?.term]).toEqual(['generation lost', 3]);
  });

  test('reports a written file with no intact slot as unreadable, not fresh (rule A3)', async () => {
    const slots = await createWrittenSlots(4);
    for (const slot of slots.slots) slot[20] = (slot[20] ?? 0) ^ 1;
    const file = await HardStateFile.open(slots);
    expect([file.problem, file.state, file.counter]).toEqual(['unreadable', null, 0]);
  });

  test('coalesces the writes that queue behind an in-flight write into the newest', async () => {
    const slots = new MemorySlots();
    const file = await HardStateFile.open(slots);
    const gate = Promise.withResolvers<void>();
    slots.gate = gate.promise;
    const durable: string[] = [];
    const writes = [1, 2, 3, 4].map((term) =>
      file.write(makeState(term)).then(() => durable.push(`${term} when ${file.state?.term ?? 'nothing'} is durable`)),
    );
    expect([file.state, slots.writes.length]).toEqual([null, 0]);
    gate.resolve();
    await Promise.all(writes);
    expect(slots.writes.length).toBe(2);
    expect(durable).toEqual([
      '1 when 1 is durable',
      '2 when 4 is durable',
      '3 when 4 is durable',
      '4 when 4 is durable',
    ]);
  });

  test('with any timing, writes never overlap and resolve only when their state or a newer one is durable', async () => {
    const anySchedule = fc.array(fc.record({ pauseTurns: fc.nat(6), writeTurns: fc.nat(6) }), { maxLength: 20 });
    await fc.assert(
      fc.property(anySchedule, async (schedule) => {
        const slots = new MemorySlots();
        const file = await HardStateFile.open(slots);
        let inFlight = 0;
        const write = slots.write.bind(slots);
        slots.write = async (first, bytes) => {
          inFlight += 1;
          expect(inFlight).toBe(1);
          await waitMicrotasks(schedule[slots.writes.length]?.writeTurns ?? 0);
          inFlight -= 1;
          await write(first, bytes);
        };
        const pending: Promise<void>[] = [];
        for (const [position, { pauseTurns }] of schedule.entries()) {
          const expectDurable = (): void => expect(file.state?.term).toBeGreaterThanOrEqual(position + 1);
          pending.push(file.write(makeState(position + 1)).then(expectDurable));
          await waitMicrotasks(pauseTurns);
        }
        await Promise.all(pending);
        const reopened = await HardStateFile.open(new MemorySlots(slots.slots));
        expect(reopened.state?.term).toBe(schedule.length > 0 ? schedule.length : undefined);
      }),
    );
  });

  test('rejects every write after a failed one (rule A5)', async () => {
    const slots = new MemorySlots();
    const file = await HardStateFile.open(slots);
    await file.write(makeState(1));
    slots.failure = new Error('EIO');
    const [first, second] = [file.write(makeState(2)), file.write(makeState(3))];
    await expect(first).rejects.toThrow('restart the node');
    await expect(second).rejects.toThrow('restart the node');
    slots.failure = null;
    await expect(file.write(makeState(4))).rejects.toThrow('restart the node');
    expect(file.state?.term).toBe(1);
  });

  test.each<[string, Partial<HardState>]>([
    ['lowers the term', { term: asTerm(1) }],
    ['changes the vote within a term', { vote: asReplicaId('n2#00aa') }],
    ['withdraws the vote', { vote: null }],
    ['changes the cluster ID', { clusterId: 'c2' }],
    ['changes the incarnation', { incarnation: '00fe' }],
  ])('rejects a write that %s', async (_, change) => {
    const file = await HardStateFile.open(await createWrittenSlots(2));
    expect(() => file.write({ ...makeState(2), ...change })).toThrow();
  });
});
