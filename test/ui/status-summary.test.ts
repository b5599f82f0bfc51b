/** Tests the status pill, which must not present an access problem as an outage. */
import { expect, test } from 'vitest';
import type { ClusterInfo } from '../../ui/cluster-status.ts';
import { summarizeStatus } from '../../ui/shell/status-summary.ts';

const createStatus = (leader: string | null, upCount: number, mode = 'cp'): ClusterInfo =>
  ({
    ...{ id: 'n1', leader, mode, voterSets: [['n1', 'n2', 'n3']] },
    members: [0, 1, 2].map((index) => ({ voter: true, connected: index < upCount })),
  }) as unknown as ClusterInfo;

test.each([
  [createStatus('n2', 3), null, 'good', 'Leader n2 · 3 of 3 nodes up'],
  [createStatus('n2', 2), null, 'warn', 'Leader n2 · 2 of 3 nodes up'],
  [createStatus(null, 1), null, 'warn', 'No leader · 1 of 3 nodes up · writes blocked'],
  [createStatus(null, 1, 'ap'), null, 'warn', 'No leader · 1 of 3 nodes up'],
  [createStatus('n2', 3), 'no-answer', 'error', 'n1 unreachable'],
  [createStatus('n2', 3), 'overloaded', 'error', 'Status unavailable'],
  [createStatus('n2', 3), 'forbidden', '', 'No access'],
  [null, 'forbidden', '', 'No access'],
  [null, 'unauthenticated', '', 'Not signed in'],
])('summarizes the status and the last error (case %#)', (status, errorCode, severity, text) => {
  expect(summarizeStatus(status, errorCode, true)).toEqual({ severity, text });
});
