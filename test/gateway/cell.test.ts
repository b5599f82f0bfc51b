/** Which member gets a request, and what happens when it fails. */
import { text } from 'node:stream/consumers';
import { afterEach, beforeEach, expect, test } from 'vitest';
import type { Cell, CellRequest } from '../../src/gateway/cell.ts';
import { Cells } from '../../src/gateway/cells.ts';
import { limits } from '../../src/common/limits.ts';
import { silentLogger } from '../../src/common/logger.ts';
import { eventually } from '../support/quorate-client.ts';
import { ManualClock } from '../support/manual-clock.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { cellOf, FakeMember, unavailable } from './fake-members.ts';

let members: [FakeMember, FakeMember, FakeMember];
let clock: ManualClock;
let cell: Cell;

beforeEach(async () => {
  members = await Promise.all([FakeMember.start('n1'), FakeMember.start('n2'), FakeMember.start('n3')]);
  const all = members.map(({ id, url }) => ({ id, http: url }));
  for (const member of members) member.members = all;
  clock = new ManualClock();
  cell = cellOf([members[0].url], clock);
  await knows('n1', 'n2', 'n3');
});
afterEach(async () => {
  await cell.close();
  await Promise.all(members.map(async (member) => member.stop().catch(() => undefined)));
});

const answering = (): string[] => cell.members.flatMap(({ isDown, status }) => (isDown ? [] : [status?.id ?? '']));
const knows = (...ids: readonly string[]): Promise<unknown> =>
  eventually(`${ids.join(', ')} and no other`, async () => answering().toSorted().join() === ids.join());

async function ask(kind: CellRequest['kind'] = 'read'): Promise<string> {
  const answer = await cell.request({ kind, method: 'GET', path: '/', headers: {}, body: null });
  return `${answer.status} ${await text(answer.body)}`;
}
const asked = (): number[] => members.map(({ requests }) => requests);
const sum = (counts: readonly number[]): number => counts.reduce((all, count) => all + count, 0);

test('one address is enough, and all members get their share', async () => {
  for (let n = 0; n < 300; n += 1) expect(await ask()).toBe('200 ok');
  for (const count of asked()) expect(count).toBeGreaterThan(60);
});

test('a member that is busy gets fewer requests', async () => {
  const [busy] = members;
  const { answer } = busy;
  const { promise: end, resolve: finish } = Promise.withResolvers<void>();
  busy.answer = (_request, response) => void end.then(() => response.end('ok'));
  const waiting = Array.from({ length: 60 }, async () => ask());
  await eventually('all requests', async () => sum(asked()) === 60);
  busy.answer = answer;
  const before = busy.requests;
  expect(before).toBeGreaterThan(0);
  for (let n = 0; n < 300; n += 1) await ask();
  // Both draws must be this member: that is one of nine.
  expect(busy.requests - before).toBeLessThan(60);
  finish();
  await Promise.all(waiting);
});

test('a request goes to another member if the first one fails, but a change does not', async () => {
  const [broken] = members;
  broken.answer = (request) => void request.socket.destroy();
  for (let n = 0; n < 20; n += 1) expect(await ask('export')).toBe('200 ok');
  const before = broken.requests;
  expect(before).toBeGreaterThan(0);
  const changes = await Promise.allSettled(Array.from({ length: 30 }, async () => ask('change')));
  expect(changes.filter(({ status }) => status === 'rejected').length).toBe(broken.requests - before);
});

test('without a quorum, all members are asked, none twice for each request, and clients get the 503', async () => {
  for (const member of members) {
    member.ready = false;
    member.answer = unavailable;
  }
  const requests = 1_000;
  for (let n = 0; n < requests; n += 1) expect(await ask('export')).toBe('503 no quorum');
  expect(answering()).toHaveLength(3);
  for (const count of asked()) expect(count).toBeGreaterThan(200);
  expect(sum(asked())).toBeLessThanOrEqual(
    (requests * (100 + limits.secondTriesPercentMax)) / 100 + limits.secondTriesSaved,
  );
});

test.each(['node', 'client'])('a busy member (%s) has the last word: no other one is asked', async (busy) => {
  for (const member of members)
    member.answer = (_request, response) => void response.writeHead(503, { 'quorate-busy': busy }).end('busy');
  const looks = members.map((member) => member.looks);
  for (let n = 0; n < 30; n += 1) expect(await ask('export')).toBe('503 busy');
  expect([sum(asked()), cell.retryCount, members.map((member) => member.looks)]).toEqual([30, 0, looks]);
});

test.each([
  ['node', 2],
  ['client', 1],
])('a busy %s: so many cells are asked for an export: %i', async (busy, count) => {
  const [one, other] = members;
  for (const member of [one, other]) {
    member.members = [{ id: member.id, http: member.url }];
    member.answer = (_request, response) => void response.writeHead(503, { 'quorate-busy': busy }).end('busy');
  }
  const configs = [one, other].map(({ id, url }) => ({ name: id, urls: [url], state: 'write' }) as const);
  const access = { token: null, ca: null, certificate: null };
  const cells = new Cells(configs, { clock, logger: silentLogger, random: new SeededRandom(7), access });
  const answer = await cells.request({ kind: 'export', method: 'POST', path: '/', headers: {}, body: null });
  expect([answer.status, await text(answer.body), sum(asked())]).toEqual([503, 'busy', count]);
  await cells.close();
});

test('a member that says nothing is out: what waits for it goes to others, until it answers again', async () => {
  const [silent] = members;
  const { answerLook, answer } = silent;
  silent.answerLook = silent.answer = () => undefined;
  const answers = Array.from({ length: 30 }, async () => ask());
  await eventually('a request that waits', async () => silent.requests > 0);
  clock.pass(limits.memberSilenceMs);
  await eventually('the question how it is', async () => silent.looks > 1);
  clock.pass(limits.memberAnswerMs);
  expect(new Set(await Promise.all(answers))).toEqual(new Set(['200 ok']));
  expect(answering().toSorted()).toEqual(['n2', 'n3']);
  const before = silent.requests;
  for (let n = 0; n < 20; n += 1) await ask();
  expect(silent.requests).toBe(before);
  Object.assign(silent, { answerLook, answer });
  clock.pass(limits.memberOutMsMin);
  await knows('n1', 'n2', 'n3');
});

test('the only member may be busy: what it works on goes on, unless it says nothing a second time', async () => {
  const [only] = members;
  for (const member of members) member.members = [{ id: only.id, http: only.url }];
  clock.pass(limits.memberLookMs);
  await knows('n1');
  const { answerLook } = only;
  for (const isBusy of [true, false]) {
    const { promise: end, resolve: finish } = Promise.withResolvers<void>();
    only.answer = (_request, response) => void end.then(() => response.end('ok'));
    only.answerLook = () => undefined;
    const { looks, requests } = only;
    const waiting = ask('export').catch((error: unknown) => error);
    await eventually('the request', async () => only.requests > requests);
    clock.pass(limits.memberSilenceMs);
    await eventually('the question how it is', async () => only.looks > looks);
    clock.pass(limits.memberAnswerMs);
    await knows();
    if (isBusy) {
      only.answerLook = answerLook;
      finish();
    } else {
      clock.pass(limits.memberOutMsMin);
      await eventually('the next question', async () => only.looks > looks + 1);
      clock.pass(limits.memberAnswerMs);
    }
    expect(await waiting).toEqual(isBusy ? '200 ok' : expect.objectContaining({ code: 'unavailable' }));
    only.answerLook = answerLook;
    if (!isBusy) clock.pass(limits.memberOutMsMax);
    await knows('n1');
  }
});

test('if no member answers, the client is told to come back, and the members are still tried', async () => {
  await Promise.all(members.map(async (member) => member.stop()));
  await expect(ask()).rejects.toMatchObject({ code: 'unavailable' });
  clock.pass(limits.memberLookMs);
  await knows();
  await expect(ask()).rejects.toMatchObject({ code: 'unavailable' });
});

test('a member that is out returns as soon as it serves a request, without waiting for its backoff', async () => {
  const [back] = members;
  const { answerLook } = back;
  for (const member of members) member.answer = member.answerLook = (request) => void request.socket.destroy();
  clock.pass(limits.memberLookMs);
  await knows();
  Object.assign(back, { answerLook, answer: ((_, response) => void response.end('ok')) satisfies typeof answerLook });
  await eventually('a request that reaches n1', async () => (await ask().catch(() => '')) === '200 ok');
  await knows('n1');
});

test('a member that last reported that it is not ready is preferred to members that are out', async () => {
  const [starting, ...down] = members;
  starting.ready = false;
  await Promise.all(down.map(async (member) => member.stop()));
  clock.pass(limits.memberLookMs);
  await knows('n1');
  await eventually('its status', async () => cell.members.every(({ isReady }) => !isReady));
  for (let request = 0; request < 20; request += 1) expect(await ask('change')).toBe('200 ok');
});

test('questions about the cluster go to the leader', async () => {
  const [, leader] = members;
  leader.role = 'leader';
  clock.pass(limits.memberLookMs);
  await eventually('the news', async () => cell.members.some(({ status }) => status?.role === 'leader'));
  for (let n = 0; n < 20; n += 1) {
    const request = { kind: 'read', method: 'GET', path: '/', headers: {}, body: null, prefersLeader: true } as const;
    (await cell.request(request)).body.resume();
  }
  expect(asked()).toEqual([0, 20, 0]);
});

test('members come and go', async () => {
  const added = await FakeMember.start('n4');
  const [first, , last] = members;
  for (const member of [...members, added])
    member.members = [first, last, added].map(({ id, url }) => ({ id, http: url }));
  clock.pass(limits.memberLookMs);
  await knows('n1', 'n3', 'n4');
  for (let n = 0; n < 50; n += 1) await ask();
  expect(added.requests).toBeGreaterThan(0);
  await added.stop();
});

test('streams of events have a limit, and take no connection from other requests', async () => {
  for (const member of members) {
    const { answer } = member;
    member.answer = (request, response) =>
      request.url === '/api/v1/events' ? response.writeHead(200).flushHeaders() : answer(request, response);
  }
  const follow = (): ReturnType<Cell['request']> =>
    cell.request({ kind: 'read', method: 'GET', path: '/api/v1/events', headers: {}, body: null });
  const most = members.length * limits.memberStreamsMax;
  const streams = await Promise.allSettled(Array.from({ length: most + 50 }, follow));
  const open = streams.flatMap((stream) => (stream.status === 'fulfilled' ? [stream.value.body] : []));
  for (const stream of streams)
    if (stream.status === 'rejected') expect(stream.reason).toMatchObject({ code: 'overloaded' });
  expect(open.length).toBeLessThanOrEqual(most);
  expect(await ask('export')).toBe('200 ok');
  for (const body of open) body.on('error', () => undefined).destroy();
  await eventually('their end', async () => cell.inFlight === 0);
  (await follow()).body.on('error', () => undefined).destroy();
});

test('a client that leaves while all connections are busy waits no longer', async () => {
  const { promise: end, resolve: finish } = Promise.withResolvers<void>();
  for (const member of members) member.answer = (_request, response) => void end.then(() => response.end('ok'));
  const most = members.length * limits.memberConnectionsMax;
  const busy = Promise.allSettled(Array.from({ length: 2 * most }, async () => ask('export')));
  await eventually('the requests', async () => sum(asked()) === most);
  const control = new AbortController();
  const request = { kind: 'export', method: 'GET', path: '/', headers: {}, body: null } as const;
  const waiting = cell.request({ ...request, signal: control.signal });
  control.abort();
  await expect(waiting).rejects.toMatchObject({ name: 'AbortError' });
  finish();
  await busy;
});

test('a request that waits for a member that is out ends when the member fails again', async () => {
  for (const member of members) member.answerLook = member.answer = () => undefined;
  clock.pass(limits.memberLookMs);
  await eventually('the questions', async () => members.every(({ looks }) => looks > 1));
  clock.pass(limits.memberAnswerMs);
  await knows();
  const before = sum(asked());
  const waiting = ask('change');
  waiting.catch(() => undefined);
  await eventually('the request', async () => sum(asked()) > before);
  const looks = members.map((member) => member.looks);
  clock.pass(limits.memberOutMsMin);
  await eventually('more questions', async () => members.every((member, at) => member.looks > (looks[at] ?? 0)));
  clock.pass(limits.memberAnswerMs);
  await expect(waiting).rejects.toMatchObject({ code: 'unavailable' });
});

test('a member that answers a request for a WebSocket at length is not listened to', async () => {
  for (const member of members)
    member.answer = (_request, response) => void response.end(Buffer.alloc(limits.socketRefusalBytesMax + 1));
  const request = { method: 'GET', path: '/api/v1/tail', headers: {}, body: null };
  await expect(cell.openSocket(request)).rejects.toMatchObject({ code: 'unavailable' });
});
