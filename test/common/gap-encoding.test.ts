/** Gaps keep their kind and parameters in headers and fields. */
import { expect, test } from 'vitest';
import { formatGapFields, formatGapHeaders, parseGapFields, parseGapHeaders } from '../../src/common/gap-encoding.ts';
import { type Gap, toFaultGaps } from '../../src/common/gaps.ts';
import { readGapDescriptions } from '../tooling/references/gap-descriptions.ts';

const examples: Gap[] = Object.values(readGapDescriptions).map(({ example }) => example);

test('every kind survives a round trip, alone and with the others', () => {
  for (const gaps of [[], ...examples.map((gap) => [gap]), examples]) {
    expect(parseGapHeaders(new Headers(formatGapHeaders(gaps)))).toEqual(gaps);
    expect(parseGapFields(formatGapFields(gaps))).toEqual(gaps.filter(({ kind }) => kind !== 'more-pages'));
    expect(formatGapFields(gaps).gaps?.join(', ')).toBe(formatGapHeaders(gaps)['quorate-gaps']);
  }
});

test('a parameter can contain the separators', () => {
  const gaps = toFaultGaps([{ name: 'spans/date=1/a, b; c&d+%é.parquet', problem: 'cold', reason: '' }]);
  expect(parseGapHeaders(formatGapHeaders(gaps))).toEqual(gaps);
});

test.each(['future; x=1', 'cell-gone', 'not-searched; reason=%'])(
  'the item "%s" stays a gap, and is passed on',
  (item) => {
    const gaps = parseGapHeaders({ 'quorate-gaps': item });
    expect(gaps).toEqual([{ kind: 'unrecognized', item }]);
    expect(formatGapHeaders(gaps)['quorate-gaps']).toBe(item);
  },
);

test('the header lists five faulty files, and the fields list all of them with their reasons', () => {
  const faults = Array.from({ length: 9 }, (_, i) => ({ name: `f${i}`, problem: 'cold', reason: 'why' }) as const);
  const gaps: Gap[] = [{ kind: 'expired' }, ...toFaultGaps(faults)];
  expect(parseGapHeaders(formatGapHeaders(gaps))).toHaveLength(6);
  expect(parseGapFields(formatGapFields(gaps))).toEqual(gaps);
});

test('a member that a 1.2.0 gateway names only in Quorate-Unsettled is a gap', () => {
  expect(parseGapHeaders({ 'quorate-gaps': 'expired', 'quorate-unsettled': 'n3' })).toEqual([
    { kind: 'expired' },
    { kind: 'unreplicated', member: 'n3' },
  ]);
});

test('writes the header and the field from which the commands of 1.2.0 read a gap', () => {
  expect(formatGapHeaders([{ kind: 'unreplicated', member: 'n3' }])).toHaveProperty('quorate-unsettled', 'n3');
  expect(formatGapFields([{ kind: 'lost' }])).toHaveProperty('expired', true);
});
