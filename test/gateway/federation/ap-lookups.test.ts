/**
 * In `ap` mode, any member may have unreplicated spans, so a lookup queries all of them. It lists the members that it
 * could not query as `unreplicated` gaps.
 */
import { afterEach, beforeEach, expect, onTestFinished, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import type { Cell } from '../../../src/gateway/cell.ts';
import { createFederationOptions, type FederatedReads } from '../../../src/gateway/federation/federated-reads.ts';
import { realCodec as codec } from '../../../src/platform/real/codec.ts';
import { openRealExecutor } from '../../../src/platform/real/executor.ts';
import { ManualClock } from '../../support/manual-clock.ts';
import { eventually } from '../../support/quorate-client.ts';
import { createCell, FakeMember, respondUnavailable } from '../fake-members.ts';
import { TestGateway } from '../test-gateway.ts';
import { createAnonymousReads } from './federated-cells.ts';

const traceId = 'ab'.repeat(16);
let members: [FakeMember, FakeMember, FakeMember];
let clock: ManualClock;

beforeEach(async () => {
  clock = new ManualClock();
  members = await Promise.all([FakeMember.start('n1'), FakeMember.start('n2'), FakeMember.start('n3')]);
  const memberList = members.map(({ id, url }) => ({ id, http: url }));
  for (const member of members) {
    Object.assign(member, { clusterId: 'c1', mode: 'ap', members: memberList });
    member.onRequest = (_request, response) =>
      void response
        .writeHead(404, { 'quorate-mode': 'ap', 'quorate-consistency': 'stale' })
        .end(JSON.stringify({ error: { code: 'not-found', message: 'no such trace' } }));
  }
});
afterEach(() => Promise.all(members.map((member) => member.stop())));

async function openCell(respondingCount: number = members.length): Promise<Cell> {
  const cell = createCell([members[0].url], clock);
  onTestFinished(() => cell.close());
  await eventually(
    'the first probes',
    async () => cell.members.filter(({ status }) => status).length === respondingCount,
  );
  return cell;
}

function lookUp(cell: Cell): ReturnType<FederatedReads['read']> {
  const targets = { cells: () => [cell], getLookupTargets: () => cell.lookupTargets };
  const options = createFederationOptions({ clock, codec, executor: openRealExecutor(), ...targets });
  return createAnonymousReads(options).read(Buffer.from(traceId, 'hex'), null);
}

test('a trace that no member has is reported as a stale read of all members', async () => {
  expect(await lookUp(await openCell())).toMatchObject({
    trace: null,
    mode: 'ap',
    consistency: 'stale',
    gaps: [],
  });
  expect(members.map(({ requestCount }) => requestCount)).toEqual([1, 1, 1]);
});

test.each([[['n3']], [['n2', 'n3']], [['n1', 'n2', 'n3']]])('names %j if their probes time out', async (ids) => {
  const cell = await openCell();
  const lateMembers = members.filter(({ id }) => ids.includes(id));
  for (const member of lateMembers) member.onProbe = () => undefined;
  const lateClients = cell.members.filter(({ status }) => ids.includes(status?.id ?? ''));
  for (const client of lateClients) client.probe();
  await eventually('the probes', async () => lateMembers.every(({ probeCount }) => probeCount === 2));
  clock.advance(limits.memberAnswerMs);
  await eventually('the timeouts', async () => lateClients.every(({ isDown }) => isDown));
  expect((await lookUp(cell)).gaps).toEqual(ids.map((member) => ({ kind: 'unreplicated', member })));
});

test.each<[string, number, Partial<FakeMember>]>([
  ['has not responded to its first probe', 2, { onProbe: () => undefined }],
  ['is not ready', 3, { ready: false }],
  ['fails the lookup', 3, { onRequest: respondUnavailable }],
])('names a member that %s', async (_, respondingCount, behavior) => {
  Object.assign(members[2], behavior);
  expect((await lookUp(await openCell(respondingCount))).gaps).toEqual([{ kind: 'unreplicated', member: 'n3' }]);
});

test('names a skipped member if the other members report gaps of their own', async () => {
  members[2].ready = false;
  for (const member of members)
    member.onRequest = (_request, response) =>
      void response
        .writeHead(200, { 'quorate-mode': 'ap', 'quorate-consistency': 'stale', 'quorate-gaps': 'expired' })
        .end();
  expect((await lookUp(await openCell())).gaps).toEqual(
    expect.arrayContaining([{ kind: 'expired' }, { kind: 'unreplicated', member: 'n3' }]),
  );
});

test('the first proxied read after a switch to ap names the skipped members in Quorate-Gaps', async () => {
  for (const member of members) member.mode = 'cp';
  const request = { kind: 'read', method: 'GET', path: '/api/v1/traces', headers: {}, body: null } as const;
  const { headers, body } = await (await openCell()).request(request);
  body.resume();
  const skippedMembers = members.filter(({ requestCount }) => requestCount === 0);
  expect(headers['quorate-gaps']).toBe(skippedMembers.map(({ id }) => `unreplicated; member=${id}`).join(', '));
});

test('a gateway that reaches only one member names the others in its 404 response', async () => {
  for (const member of members.slice(1)) member.onProbe = respondUnavailable;
  const gateway = await TestGateway.start({ members: members.map(({ url }) => url) });
  onTestFinished(() => gateway.stop());
  const { status, headers } = await fetch(`${gateway.url}/api/v1/traces/${traceId}`);
  expect([status, headers.get('quorate-unsettled')]).toEqual([404, 'n2, n3']);
});

test('the first lookup after a switch to ap names the members that it skipped, and the next one queries them', async () => {
  for (const member of members) member.mode = 'cp';
  const cell = await openCell();
  const { gaps } = await lookUp(cell);
  const skippedMembers = members.filter(({ requestCount }) => requestCount === 0);
  expect(gaps).toEqual(skippedMembers.map(({ id }) => ({ kind: 'unreplicated', member: id })));
  expect((await lookUp(cell)).gaps).toEqual([]);
  expect(skippedMembers.map(({ requestCount }) => requestCount)).toEqual([1, 1]);
});
