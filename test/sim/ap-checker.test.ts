/**
 * In AP mode, a node must return every span that it has acknowledged, unless its disk was damaged (invariant N3 in
 * invariants.ts).
 */
import { expect, test } from 'vitest';
import { ApChecker } from './ap-checker.ts';
import type { DiskView } from './disk-view.ts';

/** Checks an empty read on a node that has acknowledged a span. `wasDamaged` applies only to the start of the read. */
function checkEmptyRead({
  wasDamaged,
  isCommitted,
}: {
  readonly wasDamaged: boolean;
  readonly isCommitted: boolean;
}): void {
  let isDamaged = wasDamaged;
  const disk = { hardState: () => ({ modeEpoch: 1 }), localLogContains: () => true } as unknown as DiskView;
  const checker = new ApChecker({
    disks: new Map([['n1', disk]]),
    isDamaged: () => isDamaged,
    isCommitted: () => isCommitted,
    getStep: () => 0,
    getBootName: () => 'n1',
    isMember: () => true,
  });
  checker.onLocalAck('n1', 'trace', ['01']);
  const start = checker.beginRead('n1');
  isDamaged = false;
  checker.checkRead({
    trace: 'trace',
    node: 'n1',
    start,
    consistency: 'stale',
    spanIds: new Set(),
    undrainedMembers: new Set(),
    epoch: 1,
  });
}

test('a read that started before the Raft log was repaired may lack a committed span', () => {
  expect(() => checkEmptyRead({ wasDamaged: true, isCommitted: true })).not.toThrow();
});

test.each([
  { wasDamaged: false, isCommitted: true },
  { wasDamaged: false, isCommitted: false },
  { wasDamaged: true, isCommitted: false },
])('reports the missing span for %j', (scenario) => {
  expect(() => checkEmptyRead(scenario)).toThrow('N3');
});
