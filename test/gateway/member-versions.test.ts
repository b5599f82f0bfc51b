/** A gateway sends no request to a member that runs a release before 1.2.0, and never hides that it lacks its spans. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import type { Cell } from '../../src/gateway/cell.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { ManualClock } from '../support/manual-clock.ts';
import { eventually } from '../support/quorate-client.ts';
import { createCell, FakeMember } from './fake-members.ts';
import { TestGateway } from './test-gateway.ts';

const refusal = { code: 'unavailable', message: expect.stringMatching(/before 1\.2\.0.*upgrade all nodes/) as string };

const setVersion = (member: FakeMember, version: string): void =>
  void (member.status = { members: [{ id: member.id, http: member.url, version }] });

async function startMember(id: string, version: string): Promise<FakeMember> {
  const member = await FakeMember.start(id);
  onTestFinished(() => member.stop());
  setVersion(member, version);
  return member;
}

function openCell(...members: readonly FakeMember[]): Cell {
  const urls = members.map(({ url }) => url);
  const cell = createCell(urls, new ManualClock());
  onTestFinished(() => cell.close());
  return cell;
}

async function send(cell: Cell, kind: 'read' | 'export' = 'read'): Promise<number> {
  const { status, body } = await cell.request({ kind, method: 'GET', path: '/', headers: {}, body: null });
  body.resume();
  return status;
}

test.each(['1.2.0', '1.10.0', '2.0.0-dev'])('a member that runs %s is used', async (version) => {
  const cell = openCell(await startMember('n1', version));
  expect(await send(cell)).toBe(200);
  expect(cell.members.map((member) => member.version)).toEqual([version]);
});

test.each(['0.10.0', '1.0.0-rc.2', '1.1.0'])(
  'a member that runs %s gets no request, even before its first probe, until it is upgraded',
  async (version) => {
    const member = await startMember('n1', version);
    const cell = openCell(member);
    for (const kind of ['read', 'export'] as const) await expect(send(cell, kind)).rejects.toMatchObject(refusal);
    await expect(cell.openWebSocket({ method: 'GET', path: '/', headers: {}, body: null })).rejects.toMatchObject(
      refusal,
    );
    expect([member.requestCount, cell.canAcceptSpans]).toEqual([0, false]);
    setVersion(member, '1.2.0');
    cell.members[0]?.probe();
    await eventually('the probe', async () => cell.canAcceptSpans);
    expect(await send(cell)).toBe(200);
  },
);

test('an old member is detected even if the gateway may not read its status', async () => {
  const member = await startMember('n1', '1.1.0');
  member.onProbe = (_request, response) => void response.writeHead(401).end();
  expect(await send(openCell(member))).toBe(200);
  member.versionCheckStatus = 404;
  await expect(send(openCell(member))).rejects.toMatchObject(refusal);
});

test('the other members of a cell take over', async () => {
  const old = await startMember('n1', '1.1.0');
  const current = await startMember('n2', '1.2.0');
  const cell = openCell(old, current);
  await eventually('the probes', async () => cell.members.every(({ hasResponded }) => hasResponded));
  for (let count = 0; count < 10; count += 1) await send(cell);
  expect([old.requestCount, current.requestCount]).toEqual([0, 10]);
});

test('a gateway is not ready while it refuses every member', async () => {
  const member = await startMember('n1', '1.2.0');
  const gateway = await TestGateway.start({ members: [member.url] });
  onTestFinished(() => gateway.stop());
  const fetchReadiness = async (): Promise<unknown> => (await fetch(`${gateway.url}/readyz`)).json();
  setVersion(member, '1.1.0');
  await expect.poll(fetchReadiness).toEqual({ ready: false, waiting: refusal.message });
  setVersion(member, '1.2.0');
  await expect.poll(fetchReadiness).toMatchObject({ ready: true });
});

test('a read fails if a cell is too old, and a stale read names that cell', async () => {
  const members = { old: await startMember('n1', '1.1.0'), current: await startMember('n1', '1.2.0') };
  members.current.onRequest = (_request, response) =>
    void response.writeHead(404).end(JSON.stringify({ error: { code: 'not-found', message: 'no such trace' } }));
  const cells = Object.entries(members).map(([name, { url }]) => ({ name, state: 'write', urls: [url] }));
  const path = join(createTestDirectory('old-cell'), 'cells.json');
  writeFileSync(path, JSON.stringify({ cells }));
  const gateway = await TestGateway.start({ cells: path });
  onTestFinished(() => gateway.stop());
  const url = `${gateway.url}/api/v1/traces/${'ab'.repeat(16)}`;
  const response = await fetch(url);
  expect([response.status, await response.json()]).toMatchObject([503, { error: refusal }]);
  expect((await fetch(`${url}?consistency=stale`)).headers.get('quorate-gaps')).toBe('cell-unreachable; cell=old');
  expect(members.old.requestCount).toBe(0);
});
