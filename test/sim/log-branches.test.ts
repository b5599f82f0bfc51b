/**
 * A replica's last acknowledged position may move back only if a later leader has replaced its entries (invariant Z3 in
 * invariants.ts). Positions are written as `index@term`.
 */
import { expect, test } from 'vitest';
import { isConflictTruncation, type Position } from './log-branches.ts';

function parsePosition(text: string): Position {
  const [index = 0, term = 0] = text.split('@').map(Number);
  return { index, term };
}

const logs = [
  ['1@1', '2@3', '3@3', '4@3'],
  ['1@1', '2@2', '3@4'],
];
const entries = new Map(
  logs.flatMap((log) =>
    log.map((hash, offset) => [hash, { ...parsePosition(hash), hash, previousHash: log[offset - 1] ?? '' }] as const),
  ),
);

test.for<[string, string, string, string[], boolean]>([
  ['a conflicting entry of a later leader', '4@3', '2@2', ['3@4'], true],
  ['a prefix of the same log', '4@3', '3@3', ['4@3'], false],
  ['a prefix that both logs share', '4@3', '1@1', ['3@4'], false],
  ['a conflicting entry without a later leader', '4@3', '2@2', [], false],
  ['a conflicting entry that the later leader lacks', '4@3', '2@2', ['4@3'], false],
  ['a conflicting entry when the old log is unknown', '9@3', '2@2', ['3@4'], false],
])('determines whether a move back to %s is a conflict truncation', ([, oldTail, newTail, leaderTails, expected]) => {
  expect(
    isConflictTruncation(entries, parsePosition(oldTail), parsePosition(newTail), leaderTails.map(parsePosition)),
  ).toBe(expected);
});
