/**
 * `explainOutcome` finds the faults behind the results of a damaged store, and rejects outcomes that no fault explains.
 * possible-faults.ts describes the faults, such as `cutLog` and `forget`.
 */
import { describe, expect, it } from 'vitest';
import { replayHistory, type StoreContents, type WriteHistory } from './history.ts';
import { explainOutcome, type ReadResults, type Fault, type StoreOutcome } from './outcome.ts';
import { findImpossibleFault, possibleFaults } from './possible-faults.ts';
import { listWrittenKeys, reproduceFaults } from './reproduce.ts';

/** Parses a batch: `a=1 b` puts a and deletes b. */
const parseBatch = (text: string) =>
  text.split(' ').map((write) => {
    const [key = '', value] = write.split('=');
    return { key, value };
  });
const history: WriteHistory = ['a=a1 b=b1', 'c=c1', 'a=a2 b=b2', 'c', 'd=d1 e=e1'].map(parseBatch);

/** Creates the outcome of a store in which `get` and both scans return the pairs in `text`, such as `a=1 b=2`. */
function createOutcome(text: string, changes: Partial<ReadResults> = {}): StoreOutcome {
  const contents: StoreContents = replayHistory([text === '' ? [] : parseBatch(text)]);
  const pairs = [...contents].sort(([a], [b]) => (a < b ? -1 : 1));
  const get = new Map(listWrittenKeys(history).map((key) => [key, contents.get(key)]));
  return { kind: 'opened', results: { get, forward: pairs, reverse: pairs.toReversed(), ...changes } };
}
const overrideGet = (text: string, key: string, result: string | undefined | { failed: 'damaged' }): StoreOutcome => {
  const intact = createOutcome(text);
  if (intact.kind !== 'opened') throw new Error('expected an opened store');
  return createOutcome(text, { get: new Map([...intact.results.get, [key, result]]) });
};
const written = 'a=a2 b=b2 d=d1 e=e1';

const cases: readonly [description: string, outcome: StoreOutcome, faults: readonly Fault[]][] = [
  ['no damage', createOutcome(written), []],
  ['the newest batches are lost', createOutcome('a=a2 b=b2 c=c1'), [{ fault: 'cutLog', count: 2 }]],
  [
    'two batches in the middle are lost',
    createOutcome('a=a1 b=b1 c=c1 d=d1 e=e1'),
    [
      { fault: 'vanish', batch: 3 },
      { fault: 'vanish', batch: 2 },
    ],
  ],
  ['half a batch is lost', createOutcome('a=a1 b=b2 d=d1 e=e1'), [{ fault: 'forget', key: 'a', count: 1 }]],
  ['all writes of a key are lost', createOutcome('b=b2 d=d1 e=e1'), [{ fault: 'forget', key: 'a', count: 2 }]],
  ['a bit of a value flipped', createOutcome('a=a3 b=b2 d=d1 e=e1'), [{ fault: 'flipBit', key: 'a', value: 'a3' }]],
  ['a value has other bytes', createOutcome('a=x9 b=b2 d=d1 e=e1'), [{ fault: 'garble', key: 'a', value: 'x9' }]],
  ['a value is longer', createOutcome('a=a2+ b=b2 d=d1 e=e1'), [{ fault: 'garble', key: 'a', value: 'a2+' }]],
  [
    'two values are swapped',
    createOutcome('a=b2 b=a2 d=d1 e=e1'),
    [
      { fault: 'misplace', key: 'a', value: 'b2' },
      { fault: 'misplace', key: 'b', value: 'a2' },
    ],
  ],
  ['a key was never written', createOutcome(`${written} f=d1`), [{ fault: 'misplace', key: 'f', value: 'd1' }]],
  [
    'get does not find a key',
    overrideGet(written, 'a', undefined),
    [{ fault: 'hide', view: 'get', key: 'a', value: undefined }],
  ],
  ['get finds an old value', overrideGet(written, 'a', 'a1'), [{ fault: 'hide', view: 'get', key: 'a', value: 'a1' }]],
  ['get finds other bytes', overrideGet(written, 'a', 'a9'), [{ fault: 'hide', view: 'get', key: 'a', value: 'a9' }]],
  [
    'get of a key fails',
    overrideGet(written, 'a', { failed: 'damaged' }),
    [{ fault: 'failReads', view: 'get', key: 'a' }],
  ],
  [
    'scans fail',
    createOutcome(written, { forward: { failed: 'io' } }),
    [{ fault: 'failReads', view: 'forward', key: null }],
  ],
  ['the store does not open', { kind: 'refused', code: 'io', message: '' }, [{ fault: 'refuse', code: 'io' }]],
  ['the process is killed', { kind: 'died' }, [{ fault: 'crash' }]],
];

describe('explainOutcome', () => {
  it('classifies an empty store as lost', () => {
    const noDeletes = history.map((writes) => writes.filter(({ value }) => value !== undefined));
    expect(explainOutcome(noDeletes.slice(0, 2), createOutcome(''))).toEqual([{ fault: 'lose' }]);
  });

  it.each(cases)(
    '%s: finds the minimal faults, which reproduce the outcome on the simulated disk',
    async (_, outcome, faults) => {
      expect(explainOutcome(history, outcome)).toEqual(faults);
      const reproduced = await reproduceFaults(history, faults);
      expect(explainOutcome(history, reproduced)).toEqual(faults);
    },
  );

  it('returns null for a locked store', () => {
    expect(explainOutcome(history, { kind: 'refused', code: 'locked', message: '' })).toBeNull();
  });
});

describe('a damaged write-ahead log', () => {
  const classify = (text: string) =>
    findImpossibleFault(explainOutcome(history, createOutcome(text)), possibleFaults.wal);

  it.each([written, '', 'a=a1 b=b1', 'c=c1 d=d1 e=e1', 'a=a1 b=b1 d=d1 e=e1'])('can leave the contents %j', (text) => {
    expect(classify(text)).toBeNull();
  });

  it.each([
    ['half a batch', 'a=a1 b=b2 d=d1 e=e1', 'forget'],
    ['one key of two', 'a=a2 b=b2 d=d1', 'forget'],
    ['swapped values', 'a=b2 b=a2 d=d1 e=e1', 'misplace'],
    ['a flipped value', 'a=a3 b=b2 d=d1 e=e1', 'flipBit'],
    ['a key that was never written', `${written} f=f1`, 'misplace'],
  ])('cannot leave %s', (_, text, fault) => {
    expect(classify(text)).toBe(fault);
  });
});
