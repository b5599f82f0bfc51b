/** Runs the archive commands against a mock node, to check that they report when the leader's status is missing. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { expect, onTestFinished, test } from 'vitest';
import { idleProgress } from '../../../../src/archive/archive-status.ts';
import { runCli } from '../../run-quorate.ts';

/** The archive's status in the API. `place` is its location, and `holdsBack` means that retention waits for it. */
const archive = {
  ...idleProgress,
  place: '/archive',
  files: 2,
  bytes: 1_000,
  spans: 20,
  sinceMs: null,
  archivedToMs: null,
  holdsBack: true,
  alarm: null,
  logRecords: 0,
  faults: [],
  faultyFiles: 0,
};

/** Starts a node named n1, and returns its URL. The other member, n2, has no HTTP address. */
async function startMockNode(leader: string | null): Promise<string> {
  const members = ['n1', 'n2'].map((id) => ({ id, http: null }));
  const server = createServer((_, response) => {
    response.setHeader('content-type', 'application/json');
    response.end(JSON.stringify({ id: 'n1', clusterId: 'c1', leader, members, archive }));
  }).listen(0, '127.0.0.1');
  onTestFinished(() => void server.close());
  await once(server, 'listening');
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

test.each([
  { args: ['archive'], leader: 'n1', warning: /^$/ },
  { args: ['archive'], leader: 'n2', warning: /^Warning: the leader, n2, is unreachable/ },
  { args: ['archive'], leader: null, warning: /^Warning: n1 has no leader/ },
  { args: ['archive', 'skip'], leader: 'n2', warning: /^Warning: the leader, n2, is unreachable/ },
])("$args warns only if it lacks the leader's status (leader: $leader)", async ({ args, leader, warning }) => {
  const { code, stdout, stderr } = await runCli([...args, '--url', await startMockNode(leader)]);
  expect(stderr).toMatch(warning);
  expect(stdout).toContain('/archive: 2 files');
  expect(code).toBe(0);
});
