/**
 * The `quorate-partial` header lists both missing cells and reason keywords, such as `archive`. A cell can have the
 * same name as a keyword.
 */
import { expect, test } from 'vitest';
import { listMissingCells, listPartialReasons, toMissingCellReasons } from '../../src/common/partial-reasons.ts';

const toHeaders = (...reasons: string[]): Headers => new Headers({ 'quorate-partial': reasons.join(', ') });

test.each(['b', 'archive', 'limit', 'sample', 'archive-eu'])('a missing cell named %s is reported once', (name) => {
  const headers = toHeaders('page', ...toMissingCellReasons(name));
  expect(listMissingCells(headers)).toEqual([name]);
  expect(listPartialReasons(headers)).not.toContain('archive');
});

test('an archive failure is still reported if a cell named archive is missing', () => {
  const headers = toHeaders('archive', ...toMissingCellReasons('archive'));
  expect(listPartialReasons(headers)).toEqual(['archive', 'cell:archive']);
});

test('keywords are not reported as cells', () => {
  expect(listMissingCells(toHeaders('archive', 'limit', 'sample'))).toEqual([]);
  expect(listMissingCells(new Headers())).toEqual([]);
});
