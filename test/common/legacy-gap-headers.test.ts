/**
 * The `quorate-partial` header lists both missing cells and reason keywords, such as `archive`. A cell can have the
 * same name as a keyword.
 */
import { expect, test } from 'vitest';
import { listMissingCells } from '../../src/common/gap-encoding.ts';
import type { Gap } from '../../src/common/gaps.ts';
import { formatLegacyGapHeaders, parseLegacyGapHeaders } from '../../src/common/legacy-gap-headers.ts';

test.each(['b', 'archive', 'limit', 'sample', 'archive-eu'])('a missing cell named %s is reported once', (cell) => {
  const gaps: Gap[] = [{ kind: 'more-pages' }, { kind: 'cell-unreachable', cell }];
  expect(parseLegacyGapHeaders(new Headers(formatLegacyGapHeaders(gaps)))).toEqual(gaps);
});

test('an archive failure is still reported if a cell named archive is missing', () => {
  const gaps: Gap[] = [{ kind: 'archive-unreachable' }, { kind: 'cell-unreachable', cell: 'archive' }];
  expect(formatLegacyGapHeaders(gaps)).toEqual({ 'quorate-partial': 'archive, archive, cell:archive' });
  expect(parseLegacyGapHeaders(formatLegacyGapHeaders(gaps))).toEqual(gaps);
});

test('a faulty file does not hide an outage', () => {
  const fault = { name: 'spans/a.parquet', problem: 'corrupt', reason: '' } as const;
  const headers = formatLegacyGapHeaders([{ kind: 'faulty-file', fault }, { kind: 'archive-unreachable' }]);
  expect(parseLegacyGapHeaders(headers)).toEqual([{ kind: 'archive-unreachable' }]);
});

test('keywords are not reported as cells', () => {
  expect(listMissingCells({ 'quorate-partial': 'archive, limit, sample' })).toEqual([]);
  expect(listMissingCells(new Headers())).toEqual([]);
});
