/** Tests which member of a cell receives a request, and what happens when that member fails. */
import { text } from 'node:stream/consumers';
import { afterEach, beforeEach, expect, test } from 'vitest';
import type { Cell, CellRequest } from '../../src/gateway/cell.ts';
import { CellPool } from '../../src/gateway/cells.ts';
import { limits } from '../../src/common/limits.ts';
import { silentLogger } from '../../src/common/logger.ts';
import { eventually } from '../support/quorate-client.ts';
import { ManualClock } from '../support/manual-clock.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { createCell, FakeMember, respondUnavailable } from './fake-members.ts';

let members: [FakeMember, FakeMember, FakeMember];
let clock: ManualClock;
let cell: Cell;

beforeEach(async () => {
  members = await Promise.all([FakeMember.start('n1'), FakeMember.start('n2'), FakeMember.start('n3')]);
  const memberList = members.map(({ id, url }) => ({ id, http: url }));
  for (const member of members) Object.assign(member, { clusterId: 'c1', members: memberList });
  clock = new ManualClock();
  cell = createCell([members[0].url], clock);
  await waitForHealthy('n1', 'n2', 'n3');
});
afterEach(async () => {
  await cell.close();
  await Promise.all(members.map(async (member) => member.stop().catch(() => undefined)));
});

const listHealthyIds = (): string[] => cell.members.flatMap(({ isDown, status }) => (isDown ? [] : [status?.id ?? '']));
const waitForHealthy = (...ids: readonly string[]): Promise<unknown> =>
  eventually(
    `the healthy members to be [${ids.join(', ')}]`,
    async () => listHealthyIds().toSorted().join() === ids.join(),
  );

async function send(kind: CellRequest['kind'] = 'read'): Promise<string> {
  const response = await cell.request({ kind, method: 'GET', path: '/', headers: {}, body: null });
  return `${response.status} ${await text(response.body)}`;
}
const getRequestCounts = (): number[] => members.map(({ requestCount }) => requestCount);
const sum = (counts: readonly number[]): number => counts.reduce((total, count) => total + count, 0);

test('discovers all members from one address, and balances requests across them', async () => {
  for (let n = 0; n < 300; n += 1) expect(await send()).toBe('200 ok');
  for (const count of getRequestCounts()) expect(count).toBeGreaterThan(60);
});

test('sends fewer requests to a busy member', async () => {
  const [busy] = members;
  const { onRequest } = busy;
  const { promise: unblocked, resolve: unblock } = Promise.withResolvers<void>();
  busy.onRequest = (_request, response) => void unblocked.then(() => response.end('ok'));
  const pending = Array.from({ length: 60 }, async () => send());
  await eventually('all requests', async () => sum(getRequestCounts()) === 60);
  busy.onRequest = onRequest;
  const before = busy.requestCount;
  expect(before).toBeGreaterThan(0);
  for (let n = 0; n < 300; n += 1) await send();
  // With the power of two choices, the busy member is used only if it is picked twice: a probability of 1/9.
  expect(busy.requestCount - before).toBeLessThan(60);
  unblock();
  await Promise.all(pending);
});

test('retries a failed export on another member, but never retries a mutation', async () => {
  const [broken] = members;
  broken.onRequest = (request) => void request.socket.destroy();
  for (let n = 0; n < 20; n += 1) expect(await send('export')).toBe('200 ok');
  const before = broken.requestCount;
  expect(before).toBeGreaterThan(0);
  const mutations = await Promise.allSettled(Array.from({ length: 30 }, async () => send('mutation')));
  expect(mutations.filter(({ status }) => status === 'rejected').length).toBe(broken.requestCount - before);
});

test('without a quorum, keeps using all members, limits retries to the budget, and returns the 503', async () => {
  for (const member of members) {
    member.ready = false;
    member.onRequest = respondUnavailable;
  }
  const requests = 1_000;
  for (let n = 0; n < requests; n += 1) expect(await send('export')).toBe('503 no quorum');
  expect(listHealthyIds()).toHaveLength(3);
  for (const count of getRequestCounts()) expect(count).toBeGreaterThan(200);
  // The retry budget is a percentage of the requests, plus the retries that the gateway has accumulated.
  expect(sum(getRequestCounts())).toBeLessThanOrEqual(
    (requests * (100 + limits.retryBudgetPercent)) / 100 + limits.retryBurstMax,
  );
});

test.each(['node', 'client'])('does not retry on another member after a busy response (%s)', async (busy) => {
  for (const member of members)
    member.onRequest = (_request, response) => void response.writeHead(503, { 'quorate-busy': busy }).end('busy');
  const probeCounts = members.map((member) => member.probeCount);
  for (let n = 0; n < 30; n += 1) expect(await send('export')).toBe('503 busy');
  expect([sum(getRequestCounts()), cell.retryCount, members.map((member) => member.probeCount)]).toEqual([
    30,
    0,
    probeCounts,
  ]);
});

test.each([
  ['node', 2],
  ['client', 1],
])('when the %s is busy, sends an export to %i cell(s)', async (busy, count) => {
  const [first, second] = members;
  for (const member of [first, second]) {
    member.clusterId = member.id;
    member.members = [{ id: member.id, http: member.url }];
    member.onRequest = (_request, response) => void response.writeHead(503, { 'quorate-busy': busy }).end('busy');
  }
  const configs = [first, second].map(({ id, url }) => ({ name: id, urls: [url], state: 'write' }) as const);
  const nodeCredentials = { token: null, ca: null, certificate: null };
  const cells = new CellPool(configs, { clock, logger: silentLogger, random: new SeededRandom(7), nodeCredentials });
  const result = await cells.request({ kind: 'export', method: 'POST', path: '/', headers: {}, body: null });
  expect([result.status, await text(result.body), sum(getRequestCounts())]).toEqual([503, 'busy', count]);
  await cells.close();
});

test('marks an unresponsive member as down and moves its pending requests to others, until it responds again', async () => {
  const [silent] = members;
  const { onProbe, onRequest } = silent;
  silent.onProbe = silent.onRequest = () => undefined;
  const responses = Array.from({ length: 30 }, async () => send());
  // Otherwise, the probes of the other members could time out too.
  await eventually(
    'only requests to n1 to be pending',
    async () => silent.requestCount > 0 && cell.inFlightCount === silent.requestCount,
  );
  clock.advance(limits.memberSilenceMs);
  await eventually('a health probe', async () => silent.probeCount > 1);
  clock.advance(limits.memberAnswerMs);
  expect(new Set(await Promise.all(responses))).toEqual(new Set(['200 ok']));
  expect(listHealthyIds().toSorted()).toEqual(['n2', 'n3']);
  const before = silent.requestCount;
  for (let n = 0; n < 20; n += 1) await send();
  expect(silent.requestCount).toBe(before);
  Object.assign(silent, { onProbe, onRequest });
  clock.advance(limits.memberBackoffMsMin);
  await waitForHealthy('n1', 'n2', 'n3');
});

test('keeps the pending requests of the only member until a second probe fails', async () => {
  const [only] = members;
  for (const member of members) member.members = [{ id: only.id, http: only.url }];
  clock.advance(limits.memberProbeMs);
  await waitForHealthy('n1');
  const { onProbe } = only;
  for (const isOnlySlow of [true, false]) {
    const { promise: unblocked, resolve: unblock } = Promise.withResolvers<void>();
    only.onRequest = (_request, response) => void unblocked.then(() => response.end('ok'));
    only.onProbe = () => undefined;
    const { probeCount, requestCount } = only;
    const pending = send('export').catch((error: unknown) => error);
    await eventually('the request', async () => only.requestCount > requestCount);
    clock.advance(limits.memberSilenceMs);
    await eventually('a health probe', async () => only.probeCount > probeCount);
    clock.advance(limits.memberAnswerMs);
    await waitForHealthy();
    if (isOnlySlow) {
      only.onProbe = onProbe;
      unblock();
    } else {
      clock.advance(limits.memberBackoffMsMin);
      await eventually('the next probe', async () => only.probeCount > probeCount + 1);
      clock.advance(limits.memberAnswerMs);
    }
    expect(await pending).toEqual(isOnlySlow ? '200 ok' : expect.objectContaining({ code: 'unavailable' }));
    only.onProbe = onProbe;
    if (!isOnlySlow) clock.advance(limits.memberBackoffMsMax);
    await waitForHealthy('n1');
  }
});

test('fails with a retryable error if all members are down, and keeps trying them', async () => {
  await Promise.all(members.map(async (member) => member.stop()));
  await expect(send()).rejects.toMatchObject({ code: 'unavailable' });
  clock.advance(limits.memberProbeMs);
  await waitForHealthy();
  await expect(send()).rejects.toMatchObject({ code: 'unavailable' });
});

test('a member that is down recovers as soon as it serves a request, without waiting for its backoff', async () => {
  const [recovering] = members;
  const { onProbe } = recovering;
  for (const member of members) member.onRequest = member.onProbe = (request) => void request.socket.destroy();
  clock.advance(limits.memberProbeMs);
  await waitForHealthy();
  Object.assign(recovering, {
    onProbe,
    onRequest: ((_, response) => void response.end('ok')) satisfies typeof onProbe,
  });
  await eventually('a request that reaches n1', async () => (await send().catch(() => '')) === '200 ok');
  await waitForHealthy('n1');
});

test('prefers a member that is not ready to members that are down', async () => {
  const [starting, ...down] = members;
  starting.ready = false;
  await Promise.all(down.map(async (member) => member.stop()));
  clock.advance(limits.memberProbeMs);
  await waitForHealthy('n1');
  await eventually('its status', async () => cell.members.every(({ isReady }) => !isReady));
  for (let request = 0; request < 20; request += 1) expect(await send('mutation')).toBe('200 ok');
});

test('sends requests that prefer the leader to the leader', async () => {
  const [, leader] = members;
  leader.role = 'leader';
  clock.advance(limits.memberProbeMs);
  await eventually('the new leader to be reported', async () =>
    cell.members.some(({ status }) => status?.role === 'leader'),
  );
  for (let n = 0; n < 20; n += 1) {
    const request = {
      kind: 'read',
      method: 'GET',
      path: '/',
      headers: {},
      body: null,
      shouldPreferLeader: true,
    } as const;
    (await cell.request(request)).body.resume();
  }
  expect(getRequestCounts()).toEqual([0, 20, 0]);
});

test('follows membership changes', async () => {
  const added = await FakeMember.start('n4');
  const [first, , last] = members;
  added.clusterId = first.clusterId;
  for (const member of [...members, added])
    member.members = [first, last, added].map(({ id, url }) => ({ id, http: url }));
  clock.advance(limits.memberProbeMs);
  await waitForHealthy('n1', 'n3', 'n4');
  for (let n = 0; n < 50; n += 1) await send();
  expect(added.requestCount).toBeGreaterThan(0);
  await added.stop();
});

test('limits the number of event streams, which do not use the connections of other requests', async () => {
  for (const member of members) {
    const { onRequest } = member;
    member.onRequest = (request, response) =>
      request.url === '/api/v1/events' ? response.writeHead(200).flushHeaders() : onRequest(request, response);
  }
  const openStream = (): ReturnType<Cell['request']> =>
    cell.request({ kind: 'read', method: 'GET', path: '/api/v1/events', headers: {}, body: null });
  const capacity = members.length * limits.memberStreamsMax;
  const streams = await Promise.allSettled(Array.from({ length: capacity + 50 }, openStream));
  const open = streams.flatMap((stream) => (stream.status === 'fulfilled' ? [stream.value.body] : []));
  for (const stream of streams)
    if (stream.status === 'rejected') expect(stream.reason).toMatchObject({ code: 'overloaded' });
  expect(open.length).toBeLessThanOrEqual(capacity);
  expect(await send('export')).toBe('200 ok');
  for (const body of open) body.on('error', () => undefined).destroy();
  await eventually('the streams to close', async () => cell.inFlightCount === 0);
  (await openStream()).body.on('error', () => undefined).destroy();
});

test('aborts a request that is waiting for a connection when its client disconnects', async () => {
  const { promise: unblocked, resolve: unblock } = Promise.withResolvers<void>();
  for (const member of members)
    member.onRequest = (_request, response) => void unblocked.then(() => response.end('ok'));
  const capacity = members.length * limits.memberConnectionsMax;
  const busy = Promise.allSettled(Array.from({ length: 2 * capacity }, async () => send('export')));
  await eventually('the requests', async () => sum(getRequestCounts()) === capacity);
  const controller = new AbortController();
  const request = { kind: 'export', method: 'GET', path: '/', headers: {}, body: null } as const;
  const pending = cell.request({ ...request, signal: controller.signal });
  controller.abort();
  await expect(pending).rejects.toMatchObject({ name: 'AbortError' });
  unblock();
  await busy;
});

test('fails a request to a member that is down when the next probe fails', async () => {
  for (const member of members) member.onProbe = member.onRequest = () => undefined;
  clock.advance(limits.memberProbeMs);
  await eventually('the probes', async () => members.every(({ probeCount }) => probeCount > 1));
  clock.advance(limits.memberAnswerMs);
  await waitForHealthy();
  const before = sum(getRequestCounts());
  const pending = send('mutation');
  pending.catch(() => undefined);
  await eventually('the request', async () => sum(getRequestCounts()) > before);
  const probeCounts = members.map((member) => member.probeCount);
  clock.advance(limits.memberBackoffMsMin);
  await eventually('more probes', async () =>
    members.every((member, index) => member.probeCount > (probeCounts[index] ?? 0)),
  );
  clock.advance(limits.memberAnswerMs);
  await expect(pending).rejects.toMatchObject({ code: 'unavailable' });
});

test('rejects an oversized response to a WebSocket upgrade', async () => {
  for (const member of members)
    member.onRequest = (_request, response) => void response.end(Buffer.alloc(limits.upgradeRejectionBytesMax + 1));
  const request = { method: 'GET', path: '/api/v1/tail', headers: {}, body: null };
  await expect(cell.openWebSocket(request)).rejects.toMatchObject({ code: 'unavailable' });
});

test('in ap mode, releases the error response of a member after another member has served the lookup', async () => {
  for (const member of members) member.mode = 'ap';
  for (const member of cell.members) member.probe();
  await eventually('one target per member', async () => cell.lookupTargets.length === members.length);
  members[0].onRequest = respondUnavailable;
  for (const target of cell.lookupTargets) {
    const response = await target.request({ kind: 'read', method: 'GET', path: '/', headers: {}, body: null });
    expect(await text(response.body)).toBe('ok');
  }
  await eventually('every response to be released', async () => cell.inFlightCount === 0);
});

test('a cell that is closed during a probe ignores the response, and so discovers no members', async () => {
  const closedCell = createCell([members[0].url], clock);
  const [seed] = closedCell.members;
  await closedCell.close();
  await eventually('the probe', async () => seed?.hasResponded === true);
  expect(closedCell.clusterIds.size).toBe(0);
});
