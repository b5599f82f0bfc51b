/** Tests that a gateway avoids members that report being ready, but are outdated or keep failing. */
import { text } from 'node:stream/consumers';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { limits } from '../../src/common/limits.ts';
import { version } from '../../src/common/version.ts';
import type { Cell, CellRequest } from '../../src/gateway/cell.ts';
import { ManualClock } from '../support/manual-clock.ts';
import { extendRequestDeadlines } from '../support/time-limits.ts';
import { createCell, FakeMember, respondUnavailable } from './fake-members.ts';

const kinds = ['export', 'read', 'mutation'] as const;
let n1: FakeMember;
let n2: FakeMember;
let n3: FakeMember;
let clock: ManualClock;
let cell: Cell;

const listVoters = (...members: readonly FakeMember[]) =>
  members.map(({ id, url }) => ({ id, http: url, replica: `${id}-disk`, voter: true, learner: false, version }));

async function probe(): Promise<void> {
  await waitForProbes();
  for (const member of cell.knownMembers) member.probe();
  await waitForProbes();
}
const waitForProbes = (): Promise<unknown> => Promise.all(cell.knownMembers.map(({ lastProbe }) => lastProbe));

beforeEach(async () => {
  extendRequestDeadlines();
  [n1, n2, n3] = await Promise.all([FakeMember.start('n1'), FakeMember.start('n2'), FakeMember.start('n3')]);
  const status = { clusterId: 'c', mode: 'ap', modeEpoch: 1, configurationIndex: 5, commitIndex: 9 };
  for (const member of [n1, n2, n3]) member.status = { ...status, members: listVoters(n1, n2, n3) };
  clock = new ManualClock();
  cell = createCell([n1.url, n2.url, n3.url], clock);
  await waitForProbes();
});
afterEach(async () => {
  await Promise.all([n1, n2, n3].map((member) => member.stop().catch(() => undefined)));
  await cell.close();
});

const createRequest = (kind: CellRequest['kind']): CellRequest => ({
  kind,
  method: 'POST',
  path: `/${kind}`,
  headers: {},
  body: null,
});

/** Sends 60 requests, and returns how many of them `member` received. */
async function countRequests(member: FakeMember, kind: CellRequest['kind']): Promise<number> {
  const before = member.requestCount;
  for (let n = 0; n < 60; n += 1) await text((await cell.request(createRequest(kind))).body);
  return member.requestCount - before;
}

async function report(members: readonly FakeMember[], status: object): Promise<void> {
  for (const member of members) member.status = { ...member.status, ...status };
  await probe();
}

describe.each<[string, () => object]>([
  ['switched to cp', () => ({ mode: 'cp', modeEpoch: 2 })],
  ['switched to cp and back', () => ({ modeEpoch: 3 })],
  ['removed it', () => ({ configurationIndex: 8, members: listVoters(n1, n2) })],
  [
    'removed it, but still list it',
    () => ({ configurationIndex: 8, members: [...listVoters(n1, n2), { ...listVoters(n3)[0], voter: false }] }),
  ],
  [
    'replaced it under the same ID',
    () => ({ configurationIndex: 8, members: [...listVoters(n1, n2), { ...listVoters(n3)[0], replica: 'n3-new' }] }),
  ],
  ['been recovered', () => ({ clusterId: 'c.1.x', modeEpoch: 0, configurationIndex: 1 })],
])('a partitioned member whose peers have %s', (_, getStatus) => {
  test('gets no requests until it has caught up', async () => {
    await report([n1, n2], getStatus());
    for (const kind of kinds) expect(await countRequests(n3, kind)).toBe(0);
    expect(cell.lookupTargets.map(({ name }) => name)).not.toContain('/n3');
    await report([n1, n2, n3], { ...n1.status, configurationIndex: 9, members: listVoters(n1, n2, n3) });
    expect(await countRequests(n3, 'export')).toBeGreaterThan(0);
  });

  test('gets no exports even if it is the only one left', async () => {
    await report([n1, n2], getStatus());
    await Promise.all([n1.stop(), n2.stop()]);
    await probe();
    await expect(cell.request(createRequest('export'))).rejects.toMatchObject({
      code: 'unavailable',
      message: expect.stringContaining(`only outdated members respond to the gateway: ${n3.url} (`),
    });
    expect([n3.requestCount, cell.canAcceptSpans]).toEqual([0, false]);
  });
});

test.each<[string, () => object]>([
  ['an uncommitted removal', () => ({ configurationIndex: 10, members: listVoters(n1, n2), ready: false })],
  ['the removal of another member', () => ({ configurationIndex: 8, members: listVoters(n1, n3) })],
  ['a newer mode of an unrelated cluster', () => ({ clusterId: 'other', modeEpoch: 7, configurationIndex: 9 })],
])('%s does not exclude a member', async (_, getStatus) => {
  await report([n1], getStatus());
  expect(await countRequests(n3, 'export')).toBeGreaterThan(0);
});

test('a member that has missed an addition does not hide the new member', async () => {
  await cell.close();
  n3.status = { ...n3.status, members: listVoters(n1, n3) };
  for (const member of [n1, n2]) member.status = { ...member.status, configurationIndex: 8 };
  cell = createCell([n1.url, n3.url], clock);
  await probe();
  const outdated = cell.members.find(({ url }) => url === n3.url);
  outdated?.probe();
  await waitForProbes();
  expect(outdated).toBeDefined();
  await expect.poll(() => cell.members.map(({ url }) => url)).toContain(n2.url);
});

test('a response in another mode reveals the switch before the next periodic probe', async () => {
  for (const member of [n1, n2]) {
    member.status = { ...member.status, mode: 'cp', modeEpoch: 2 };
    member.onRequest = (_request, response) => void response.writeHead(200, { 'quorate-mode': 'cp' }).end();
  }
  await countRequests(n3, 'export');
  clock.advance(limits.memberProbeMsMin);
  await waitForProbes();
  expect(await countRequests(n3, 'export')).toBe(0);
});

describe.each(['export', 'read'] as const)('a ready member that fails each %s', (kind) => {
  test.each<[string, FakeMember['onRequest']]>([
    ['with 503', respondUnavailable],
    ['with 500', (_request, response) => void response.writeHead(500).end()],
    ['by closing the connection', (request) => void request.socket.destroy()],
  ])('%s gets only trial requests until one succeeds', async (_, fail) => {
    const { onRequest } = n3;
    n3.onRequest = (request, response) => (request.url === `/${kind}` ? fail : onRequest)(request, response);
    expect(await countRequests(n3, kind)).toBe(limits.memberFailuresMax);
    expect(await countRequests(n3, kind === 'read' ? 'export' : 'read')).toBeGreaterThan(0);
    clock.advance(limits.memberProbeMs);
    expect(await countRequests(n3, 'mutation')).toBe(0);
    expect(await countRequests(n3, kind)).toBe(1);
    await waitForProbes();
    n3.onRequest = onRequest;
    clock.advance(2 * limits.memberProbeMs);
    expect(await countRequests(n3, kind)).toBeGreaterThan(5);
  });
});

test('a member that lets exports time out is avoided', async () => {
  let controller = new AbortController();
  n3.onRequest = () => {
    clock.advance(limits.cellPatienceMs);
    controller.abort();
  };
  for (let n = 0; n < 60; n += 1) {
    controller = new AbortController();
    await cell
      .request({ ...createRequest('export'), signal: controller.signal })
      .then(({ body }) => text(body), waitForProbes);
    if (n3.requestCount === limits.memberFailuresMax) break;
  }
  n3.onRequest = respondUnavailable;
  expect([n3.requestCount, await countRequests(n3, 'export')]).toEqual([limits.memberFailuresMax, 0]);
});

test.each([
  [400, {}],
  [429, { 'quorate-busy': 'client' }],
  [503, { 'quorate-busy': 'node' }],
])('status %i with %j does not count against a member', async (status, headers) => {
  n3.onRequest = (_request, response) => void response.writeHead(status, headers).end();
  expect(await countRequests(n3, 'export')).toBeGreaterThan(limits.memberFailuresMax);
});

test('after a loss of quorum, all members get requests again as soon as they are ready', async () => {
  const { onRequest } = n3;
  for (const member of [n1, n2, n3]) member.onRequest = respondUnavailable;
  await report([n1, n2, n3], { ready: false });
  await countRequests(n3, 'export');
  for (const member of [n1, n2, n3]) member.onRequest = onRequest;
  await report([n1, n2, n3], { ready: true });
  for (const member of [n1, n2, n3]) expect(await countRequests(member, 'export')).toBeGreaterThan(5);
});
