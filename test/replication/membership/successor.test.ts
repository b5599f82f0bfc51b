/** Choosing the next leader when a transfer names no target. */
import { expect, test } from 'vitest';
import { asIndex, asReplicaId } from '../../../src/raft/types.ts';
import { chooseSuccessor, type SuccessorCandidate } from '../../../src/replication/membership/successor.ts';

const healthy = { recovering: false, ready: true };
const candidate = (name: string, overrides: Partial<SuccessorCandidate> = {}): SuccessorCandidate => ({
  voter: asReplicaId(name),
  connected: true,
  report: healthy,
  match: asIndex(10),
  ...overrides,
});

test.each<[string, readonly SuccessorCandidate[], string | null]>([
  ['returns null without candidates', [], null],
  ['picks the first of equal candidates', [candidate('a'), candidate('b')], 'a'],
  ['picks the most up-to-date candidate', [candidate('a'), candidate('b', { match: asIndex(12) })], 'b'],
  [
    'prefers a ready candidate to a more up-to-date one',
    [candidate('a', { report: { ...healthy, ready: false }, match: asIndex(12) }), candidate('b')],
    'b',
  ],
  ['falls back to a candidate that is not ready', [candidate('a', { report: { ...healthy, ready: false } })], 'a'],
  ['skips a candidate that lacks committed entries', [candidate('a', { match: asIndex(9) })], null],
  ['skips a recovering candidate', [candidate('a', { report: { ...healthy, recovering: true } })], null],
  ['skips a candidate that has sent no report', [candidate('a', { report: null })], null],
  ['skips a disconnected candidate', [candidate('a', { connected: false })], null],
])('%s', (_, candidates, best) => {
  expect(chooseSuccessor(candidates, asIndex(10))).toBe(best);
});
