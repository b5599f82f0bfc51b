/** Whether a leader transfers leadership because of its disk, and to which voter (rule G3 in docs/protocol.md). */
import { describe, expect, test } from 'vitest';
import { asIndex, asReplicaId } from '../../../src/raft/types.ts';
import {
  type DiskHealth,
  chooseHealthTransfer,
  type TransferCandidate,
} from '../../../src/replication/membership/health-transfer.ts';

const disk = (writeMs: number | null, space: DiskHealth['space'] = 'ample'): DiskHealth => ({ writeMs, space });
const candidate = (
  name: string,
  health: DiskHealth | null,
  overrides: Partial<TransferCandidate> = {},
): TransferCandidate => ({
  voter: asReplicaId(name),
  connected: true,
  report: { recovering: false, ready: true },
  match: asIndex(10),
  disk: health,
  ...overrides,
});
const choose = (leaderDisk: DiskHealth, ...others: readonly TransferCandidate[]) => {
  const result = chooseHealthTransfer(leaderDisk, others, asIndex(10));
  return result && `${result.to}: ${result.reason}`;
};

describe('a slow disk', () => {
  test.each<[string, DiskHealth, TransferCandidate[], string | null]>([
    [
      'transfers to a clearly faster voter',
      disk(100),
      [candidate('a', disk(90)), candidate('b', disk(2))],
      'b: slow disk',
    ],
    ['stays if all disks are equally slow', disk(900), [candidate('a', disk(880)), candidate('b', disk(910))], null],
    ['stays if only three times as slow', disk(300), [candidate('a', disk(100))], null],
    ['stays if ten times as slow, but by under 20 ms', disk(10), [candidate('a', disk(1))], null],
    ['transfers if four times as slow, by over 20 ms', disk(28), [candidate('a', disk(7))], 'a: slow disk'],
    ['stays if four times as slow, by just under 20 ms', disk(26), [candidate('a', disk(6.5))], null],
    ['stays if the leader has no recent writes', disk(null), [candidate('a', disk(1))], null],
    ['stays if the other latencies are unknown', disk(500), [candidate('a', disk(null)), candidate('b', null)], null],
    ['skips a faster voter that is low on space', disk(500), [candidate('a', disk(1, 'low'))], null],
    ['skips a faster voter that is disconnected', disk(500), [candidate('a', disk(1), { connected: false })], null],
    ['skips a faster voter that is behind', disk(500), [candidate('a', disk(1), { match: asIndex(9) })], null],
  ])('%s', (_, leaderDisk, others, expected) => {
    expect(choose(leaderDisk, ...others)).toBe(expected);
  });
});

describe('low space', () => {
  test.each<[string, DiskHealth, TransferCandidate[], string | null]>([
    [
      'transfers to a voter with space',
      disk(1, 'low'),
      [candidate('a', disk(1, 'low')), candidate('b', disk(1))],
      'b: low space',
    ],
    [
      'transfers to a voter with space, even if it is slower',
      disk(1, 'reserve'),
      [candidate('a', disk(800))],
      'a: low space',
    ],
    [
      'stays if no voter has space',
      disk(1, 'low'),
      [candidate('a', disk(1, 'low')), candidate('b', disk(1, 'reserve'))],
      null,
    ],
    ['stays if no voter has space, even if one is faster', disk(500, 'low'), [candidate('a', disk(1, 'low'))], null],
  ])('%s', (_, leaderDisk, others, expected) => {
    expect(choose(leaderDisk, ...others)).toBe(expected);
  });
});
