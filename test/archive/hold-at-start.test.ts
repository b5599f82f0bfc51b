/** A leader initializes the archive shortly after the first election. A hold request can arrive before that. */
import { expect, test } from 'vitest';
import { proposeArchiveChange } from '../../src/archive/archive-changes.ts';
import type { Archiver } from '../../src/archive/archiver.ts';
import type { RaftNode } from '../../src/replication/raft-node.ts';
import { emptyLog } from '../../src/raft/types.ts';

const newLeader = {
  group: { replica: { status: { role: 'leader' } }, metadata: { current: {} } },
  context: { log: { clusterId: 'c'.repeat(32) } },
} as unknown as RaftNode;
const archiver = { findSuccessor: async () => null } as unknown as Archiver;
const hold = { what: 'hold', traceId: '1'.repeat(32), ticket: 'case 12', by: 'ada', seen: emptyLog.index } as const;

test('a hold waits for the archive to be initialized, and is rejected only if the leader has no --archive', async () => {
  // The outcome `waits` makes the requesting node retry.
  expect(await proposeArchiveChange(newLeader, archiver, hold)).toMatchObject({ outcome: 'waits' });
  expect(await proposeArchiveChange(newLeader, null, hold)).toMatchObject({ outcome: 'refused', code: 'conflict' });
});
