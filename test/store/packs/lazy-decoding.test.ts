/** A reader of one trace decodes single codes and scopes. They must equal those of a full decode. */
import { expect, test } from 'vitest';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { maxOneByteValues } from '../../../src/store/packs/pack-constants.ts';
import { Pack } from '../../../src/store/packs/pack.ts';
import { SeededRandom, testSeed } from '../../support/seeded-random.ts';
import { encodeTestExport } from '../export-fixtures.ts';
import { createRandomLog, LogBuilder, packEntries } from './pack-fixtures.ts';

/** The scopes of the spans repeat, follow each other, or are new, so their column has every kind of code. */
function createRecord(random: SeededRandom, spanCount: number): Uint8Array {
  let number = 0;
  let newest = 0;
  const spans = Array.from({ length: spanCount }, () => {
    number = random.pick([number, number + 1, random.below(newest + 1), newest + 1]);
    newest = Math.max(newest, number);
    return { trace: 1, resource: `pod ${number}`, scope: 's', text: 'name', startNs: 1, endNs: 2 };
  });
  return packEntries(new LogBuilder().appendBlock([encodeTestExport(spans)]).entries);
}

test.each([
  ['one byte', 200],
  ['two bytes', 1_200],
])('searching for a code of %s finds the value that decoding the column finds', (width, spanCount) => {
  const random = new SeededRandom(testSeed);
  const record = createRecord(random, spanCount);
  const { columns } = new Pack(record, realCodec);
  const column = columns.findIndex(({ valueNumbers }) => valueNumbers.length > 0);
  expect((columns[column]?.valueCount ?? 0) > maxOneByteValues).toBe(width === 'two bytes');
  const expected = [...(columns[column]?.valueNumbers ?? [])];
  const found: (number | undefined)[] = [];
  // A column stops searching after some calls, so both ways occur for each pack.
  for (let start = 0; start < expected.length; start += 30) {
    const lazyColumn = new Pack(record, realCodec).columns[column];
    for (let position = start; position < Math.min(start + 30, expected.length); position += 1)
      found.push(lazyColumn?.getValueNumber(position));
  }
  expect(found).toEqual(expected);
});

test('selected scopes equal those of the whole table, and an unknown one is absent', () => {
  const random = new SeededRandom(testSeed);
  const record = packEntries(createRandomLog(random, 6));
  const { scopes } = new Pack(record, realCodec);
  const pack = new Pack(record, realCodec);
  for (let round = 0; round < 10; round += 1) {
    const numbers = Array.from({ length: 4 }, () => random.below(scopes.length + 2));
    const selected = pack.selectScopes(numbers);
    expect(numbers.map((number) => selected[number])).toEqual(numbers.map((number) => scopes[number]));
  }
});
