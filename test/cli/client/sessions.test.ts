/** Where commands send the session of `quorate login`. No node is asked that is not in this test. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import type * as NodeAccess from '../../../src/cli/client/credentials.ts';
import { saveSession } from '../../../src/cli/client/sessions.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { run } from '../run-quorate.ts';

// The module remembers the first URL that it sees, so this file needs an instance that no other test has used.
const privateInstance = new URL('../../../src/cli/client/credentials.ts?sessions', import.meta.url);
const { getAuthHeaders: authorization, wasSessionWithheld: isWithheldFrom } = (await import(
  privateInstance.href
)) as typeof NodeAccess;

const session = { session: 'a.b.c.d.e', name: 'ada', until: '2999-01-01T00:00:00Z' };
const sent = { authorization: 'Bearer a.b.c.d.e' };
const state = createTestDirectory('sessions', afterAll);
beforeAll(() => void vi.stubEnv('XDG_STATE_HOME', state));
afterAll(() => void vi.unstubAllEnvs());

test('a session goes to its own address, and to other nodes where nobody on the way can read it', async () => {
  saveSession('http://traces.example/one/', session);
  const outcomes = [];
  for (const url of [
    'http://traces.example/one',
    'https://n2.example',
    'http://127.0.0.1:4318',
    'http://n2.example:4318',
    'http://traces.example/other',
  ])
    outcomes.push([await authorization(url), isWithheldFrom(url)]);
  expect(outcomes).toEqual([
    [sent, false],
    [sent, false],
    [sent, false],
    [{}, true],
    [{}, true],
  ]);
});

test('`cluster status` says why a node that did not get the session tells nothing', async () => {
  const got: unknown[] = [];
  const server = createServer(({ headers, url }, response) => {
    got.push([url, headers.authorization]);
    response.writeHead(headers.authorization === undefined ? 401 : 200, { 'content-type': 'application/json' });
    const refusal = { error: { code: 'unauthenticated', message: 'this needs a token.' } };
    response.end(JSON.stringify(headers.authorization === undefined ? refusal : status));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void server.close());
  const { port } = server.address() as AddressInfo;
  // The same machine, by a name that commands do not know as its own.
  const other = `http://[::ffff:127.0.0.1]:${port}`;
  const member = { peer: '', connected: true, ready: true, voter: true, learner: false, role: null, replaces: null };
  const figures = { appliedIndex: 1, matchIndex: 1, lagMs: 0 };
  const status = {
    ...{ id: 'n1', clusterId: 'c', mode: 'cp', modeEpoch: 0, leader: 'n1', term: 1, commitIndex: 1, appliedIndex: 1 },
    ...{ formatLevel: 1, waiting: null, joint: false, applicants: [] },
    members: ['n1', 'n2'].map((id) => ({ ...member, ...figures, id, http: other })),
  };
  const url = `http://127.0.0.1:${port}`;
  saveSession(url, session);
  const { code, stdout, stderr } = await run(['cluster', 'status', '--url', url], { XDG_STATE_HOME: state });
  expect([code, stderr, stdout]).toEqual([0, '', expect.stringContaining(`quorate login --url ${other}`)]);
  expect(got).toEqual([
    ['/api/v1/cluster', sent.authorization],
    ['/api/v1/cluster', undefined],
  ]);
});
