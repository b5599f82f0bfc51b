/**
 * Tests which URLs receive the session token that `quorate login` saved. Requests go only to this test's own server.
 */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import type * as Credentials from '../../../src/cli/client/credentials.ts';
import { saveSession } from '../../../src/cli/client/sessions.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { runCli } from '../run-quorate.ts';
import { withVersion } from '../mock-version.ts';

// The query string loads a fresh instance of the module, so that no other test sees the registered URLs.
const privateInstance = new URL('../../../src/cli/client/credentials.ts?sessions', import.meta.url);
const { getAuthHeaders, registerNodeUrls, wasSessionWithheld } = (await import(
  privateInstance.href
)) as typeof Credentials;

const session = { session: 'a.b.c.d.e', name: 'ada', until: '2999-01-01T00:00:00Z' };
const sessionHeaders = { authorization: 'Bearer a.b.c.d.e' };
const stateDirectory = createTestDirectory('sessions', afterAll);
beforeAll(() => void vi.stubEnv('XDG_STATE_HOME', stateDirectory));
afterAll(() => void vi.unstubAllEnvs());

test('a session token is sent to the URL of the login, and to other nodes only over TLS or loopback', async () => {
  saveSession('http://traces.example/one/', session);
  registerNodeUrls(['http://n2.example:4318', 'http://traces.example/one']);
  const outcomes = [];
  for (const url of [
    'http://traces.example/one',
    'https://n2.example',
    'http://127.0.0.1:4318',
    'http://n2.example:4318',
    'http://traces.example/other',
  ])
    outcomes.push([await getAuthHeaders(url), wasSessionWithheld(url)]);
  expect(outcomes).toEqual([
    [sessionHeaders, false],
    [sessionHeaders, false],
    [sessionHeaders, false],
    [{}, true],
    [{}, true],
  ]);
});

test('`cluster status` explains why a node that was not sent the session reports no status', async () => {
  const requests: unknown[] = [];
  const server = createServer(
    withVersion(({ headers, url }, response) => {
      requests.push([url, headers.authorization]);
      response.writeHead(headers.authorization === undefined ? 401 : 200, { 'content-type': 'application/json' });
      const rejection = { error: { code: 'unauthenticated', message: 'this needs a token.' } };
      response.end(JSON.stringify(headers.authorization === undefined ? rejection : status));
    }),
  );
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void server.close());
  const { port } = server.address() as AddressInfo;
  // The same machine, under an address that commands do not recognize as loopback.
  const aliasUrl = `http://[::ffff:127.0.0.1]:${port}`;
  const member = { peer: '', connected: true, ready: true, voter: true, learner: false, role: null, replaces: null };
  const progress = { appliedIndex: 1, matchIndex: 1, lagMs: 0 };
  const status = {
    ...{ id: 'n1', clusterId: 'c', mode: 'cp', modeEpoch: 0, leader: 'n1', term: 1, commitIndex: 1, appliedIndex: 1 },
    ...{ formatLevel: 1, waiting: null, joint: false, applicants: [] },
    ...{ unsettled: [], disagreements: [], brokenLinks: [], backups: [], archive: null, retentionPolicy: null },
    members: ['n1', 'n2'].map((id) => ({ ...member, ...progress, id, http: aliasUrl })),
  };
  const url = `http://127.0.0.1:${port}`;
  saveSession(url, session);
  const { code, stdout, stderr } = await runCli(['cluster', 'status', '--url', url], {
    XDG_STATE_HOME: stateDirectory,
  });
  expect([code, stderr, stdout]).toEqual([0, '', expect.stringContaining(`quorate login --url '${aliasUrl}'`)]);
  expect(requests).toEqual([
    ['/api/v1/cluster', sessionHeaders.authorization],
    ['/api/v1/cluster', undefined],
  ]);
});
