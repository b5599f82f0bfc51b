/**
 * A gateway sends a cell's requests only to that cell's cluster, even if another cluster responds at an address that
 * the members advertise. In these tests, `b.1.x` is the ID of a cluster that was restored from cluster `b`.
 */
import { text } from 'node:stream/consumers';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { limits } from '../../src/common/limits.ts';
import { silentLogger } from '../../src/common/logger.ts';
import type { CellConfig } from '../../src/config/cells-file.ts';
import type { Cell } from '../../src/gateway/cell.ts';
import { CellPool } from '../../src/gateway/cells.ts';
import { ManualClock } from '../support/manual-clock.ts';
import { eventually } from '../support/quorate-client.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { restoreLimits } from '../support/time-limits.ts';
import { FakeMember } from './fake-members.ts';

/** `seed` listens at the configured URL, and `advertised` at the address in the member list. Both report the ID n1. */
let seed: FakeMember;
let advertised: FakeMember;
let clock: ManualClock;
let pool: CellPool;

beforeEach(async () => {
  // Advancing the clock must start the next probe without failing the current one.
  Object.assign(limits, { memberAnswerMs: 1e12 });
  [seed, advertised] = await Promise.all([FakeMember.start('n1'), FakeMember.start('n1')]);
  for (const [name, member] of Object.entries({ seed, advertised })) {
    member.clusterId = 'b';
    member.members = [{ id: 'n1', http: advertised.url }];
    member.onRequest = (_request, response) => void response.end(name);
  }
  clock = new ManualClock();
  const nodeCredentials = { token: null, ca: null, certificate: null };
  pool = new CellPool([], { clock, logger: silentLogger, random: new SeededRandom(7), nodeCredentials });
});
afterEach(async () => {
  restoreLimits();
  await pool.close();
  await Promise.all([seed.stop(), advertised.stop()]);
});

function configure(seeds: Readonly<Record<string, FakeMember>>): void {
  pool.reconfigure(Object.entries(seeds).map(([name, { url }]): CellConfig => ({ name, state: 'write', urls: [url] })));
}

/** Waits for two more probes of each member. The second one shows that the gateway has processed the first response. */
async function waitForProbes(): Promise<void> {
  for (const member of [seed, advertised]) {
    const { probeCount } = member;
    await eventually('two more probes', async () => {
      clock.advance(limits.memberProbeMs);
      return member.probeCount >= probeCount + 2;
    });
  }
}

/** Returns the distinct responses or error messages for several requests. */
async function listOutcomes(cell = pool.all[0] as Cell): Promise<string[]> {
  const outcomes = Array.from({ length: 10 }, () =>
    cell
      .request({ kind: 'mutation', method: 'POST', path: '/', headers: {}, body: null })
      .then(({ body }) => text(body), String),
  );
  return [...new Set(await Promise.all(outcomes))];
}

function disconnectSeed(): void {
  seed.onProbe = seed.onRequest = (request) => void request.socket.destroy();
}

test.each<[string, Partial<Pick<FakeMember, 'clusterId' | 'onProbe'>>]>([
  ['belongs to another cluster', { clusterId: 'a' }],
  ['belongs to a restored copy of the cluster', { clusterId: 'b.1.x' }],
  ['belongs to no cluster', { clusterId: null }],
  ['rejects the status request', { onProbe: (_request, response) => void response.writeHead(401).end() }],
])('ignores an advertised address that %s, even while the configured URL is down', async (_, overrides) => {
  Object.assign(advertised, overrides);
  configure({ b: seed });
  await waitForProbes();
  expect(await listOutcomes()).toEqual(['seed']);
  disconnectSeed();
  await waitForProbes();
  expect(await listOutcomes()).toEqual([expect.stringContaining('no cluster member')]);
});

test('follows a new cluster at the configured URL, and uses the other members once they have joined it', async () => {
  configure({ b: seed });
  await waitForProbes();
  seed.clusterId = 'b.1.x';
  await waitForProbes();
  expect(await listOutcomes()).toEqual(['seed']);
  advertised.clusterId = seed.clusterId;
  await waitForProbes();
  expect(await listOutcomes()).toEqual(['advertised']);
});

test.each([
  ['b', 'advertised'],
  ['b.1.x', 'advertised'],
  ['a.1.x', 'no cluster member'],
])(
  'with the configured URL down, a known member that reports cluster %s results in "%s"',
  async (clusterId, outcome) => {
    configure({ b: seed });
    await waitForProbes();
    disconnectSeed();
    advertised.clusterId = clusterId;
    await waitForProbes();
    expect(await listOutcomes()).toEqual([expect.stringContaining(outcome)]);
  },
);

test('rejects requests to two cells that are the same cluster, until one of them is removed', async () => {
  configure({ a: advertised, b: seed });
  await waitForProbes();
  for (const cell of pool.all) {
    expect(await listOutcomes(cell)).toEqual([expect.stringContaining('same cluster')]);
    expect(cell.canAcceptSpans).toBe(false);
  }
  configure({ a: advertised });
  expect(await listOutcomes()).toEqual(['advertised']);
});

test("keeps using a verified member that starts to reject the gateway's token", async () => {
  configure({ b: seed });
  await waitForProbes();
  advertised.onProbe = (_request, response) => void response.writeHead(401).end();
  disconnectSeed();
  await waitForProbes();
  expect(await listOutcomes()).toEqual(['advertised']);
});
