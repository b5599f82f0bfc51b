import { expect, test } from 'vitest';
import { selectPendingNames } from '../../../src/archive/take-over/unadopted-files.ts';
import type { JournalEntry } from '../../../src/store/log/archive-journal.ts';

const [previous, own, sibling] = ['aaaaaaaa', 'bbbbbbbb', 'cccccccc'];
const formatName = (epoch: string, last: number): string =>
  `keep=30d/date=2026-01-01/${epoch}-000000000001-${String(last).padStart(12, '0')}`;

const oldName = formatName(previous, 40);
const begin = { what: 'begin', epoch: previous };
const inherit = { what: 'inherit', epoch: own, to: 50, holdsAsOf: { term: 1, index: 100 } };
const adopt = { what: 'adopt', epoch: own, names: [], files: [{ name: oldName }] };
const expire = { what: 'expire', epoch: own, names: [oldName], held: [] };

test.each<[scenario: string, isPending: boolean, name: string, journal: readonly object[]]>([
  ['is newer than the log', true, formatName(previous, 101), [begin, inherit]],
  ['the log still covers', false, formatName(previous, 100), [begin, inherit]],
  ['only a lost journal listed', true, oldName, [inherit]],
  ['another restored cluster wrote', true, formatName(sibling, 90), [begin, inherit]],
  ['is adopted', false, oldName, [inherit, adopt]],
  ['has expired', false, oldName, [inherit, adopt, expire]],
])('a file that %s awaits a take-over: %s', (_, isPending, name, journal) => {
  for (const survey of [
    { names: [name], namesWithoutFilter: [] },
    { names: [], namesWithoutFilter: [name] },
  ])
    expect(selectPendingNames(journal as readonly JournalEntry[], survey)).toEqual(isPending ? [name] : []);
});
