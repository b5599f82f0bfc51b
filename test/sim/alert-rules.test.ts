/**
 * Runs trace rules under crashes, pauses, partitions and clock faults, and compares their events with an independent
 * model of the log (rules AL1 to AL4 in docs/protocol.md). Each span and log record has a unique name, which the model
 * finds in the raw entries, because the simulated codec does not compress.
 */
import { expect, onTestFinished, test, vi } from 'vitest';
import type { AlertTransition } from '../../src/common/alert-types.ts';
import { ControlProposer } from '../../src/replication/replica/control-proposer.ts';
import { decodeStoredEvent } from '../../src/service/alerts/alert-event.ts';
import { readLogStream } from '../../src/store/log/log-stream.ts';
import { createBackup } from '../recovery/simulated-recovery.ts';
import { AlertCluster, encodeRecord, encodeSpans, toTraceId } from '../service/alerts/alert-cluster.ts';
import { isDeep } from '../support/depth.ts';
import { testSeed } from '../support/seeded-random.ts';
import { SimRandom } from './platform/random.ts';

const tenants = ['default', 'prod'];
const [spanKinds, recordKinds] = [
  ['payment', 'ledger', 'cart'],
  ['refund', 'approval'],
];
const afterMs = 1_000;
const maxTrackedTraces = 4;
/** The first required kind is the trigger. */
const models = [
  { alert: 'NoLedger', query: '{service:payment} !{service:ledger}', required: ['payment'], forbidden: 'ledger' },
  { alert: 'PaidCart', query: '{service:cart} {service:payment}', required: ['cart', 'payment'], forbidden: '' },
  { alert: 'NoApproval', query: '{audit=refund} !{audit=approval}', required: ['refund'], forbidden: 'approval' },
];

interface Item {
  readonly tenant: string;
  readonly trace: number;
  readonly kind: string;
  readonly name: string;
}

async function injectFault(cluster: AlertCluster, random: SimRandom): Promise<void> {
  const node = (random.chance(0.7) ? cluster.leader : null) ?? random.pick(cluster.nodes);
  const fault = random.pick(['crash', 'isolate', 'deafen', 'pause', 'clock', 'heal', 'heal', 'heal']);
  if (fault === 'crash' && node.store !== null) node.crash();
  if (fault === 'pause' && node.store !== null) node.pauseFor(random.between(100, 2_000));
  if (fault === 'clock') node.skew.offsetMs = random.between(0, 6_000) - 3_000;
  for (const { id } of cluster.nodes) {
    if (fault === 'isolate' || fault === 'deafen') cluster.network.cut(id, node.id);
    if (fault === 'isolate') cluster.network.cut(node.id, id);
  }
  if (fault !== 'heal') return;
  cluster.network.heal();
  await cluster.start(...cluster.nodes.filter(({ store }) => store === null));
}

/** Returns every item that was sent, whether or not it was acknowledged. */
async function runWorkload(cluster: AlertCluster, random: SimRandom, steps: number): Promise<Item[]> {
  const items: Item[] = [];
  for (let step = 0; step < steps; step += 1) {
    await cluster.runFor(random.below(150));
    if (random.chance(0.08)) await injectFault(cluster, random);
    const isResent = items.length > 0 && random.chance(0.15);
    const item = isResent
      ? random.pick(items)
      : {
          tenant: random.pick(tenants),
          trace: 1 + Math.floor(step / 8) + random.below(6),
          kind: random.pick([...spanKinds, ...recordKinds]),
          name: `<i${String(step).padStart(5, '0')}>`,
        };
    if (!isResent) items.push(item);
    const { tenant, trace, kind, name } = item;
    const { store } = random.pick(cluster.nodes);
    const traceIds = Buffer.from(toTraceId(trace), 'hex');
    const request = random.chance(0.02)
      ? store?.deletions.deleteTraces({ tenant, traceIds, spans: 0, ticket: null, by: null })
      : spanKinds.includes(kind)
        ? store?.write(encodeSpans(kind, [trace], { name }), { tenant })
        : store?.writeLogs?.(encodeRecord(kind, trace, name), { tenant });
    request?.catch(() => undefined);
  }
  return items;
}

/** Returns the firings that the log implies, and the traces that still match. The copy of the log omits deleted traces. */
async function computeExpected(cluster: AlertCluster, items: readonly Item[]) {
  const arrivals: (Item & { readonly timeMs: number })[] = [];
  const { entries } = await readLogStream((await createBackup(cluster, cluster.nodes[0])).read());
  for await (const { kind, payload, timeMs } of entries) {
    const text = kind === 'block' ? Buffer.from(payload).toString('latin1') : '';
    for (const item of items) if (text.includes(item.name)) arrivals.push({ ...item, timeMs });
  }
  const [firings, matching]: [string[], string[]] = [[], []];
  for (const [key, trace] of Map.groupBy(arrivals, (item) => `${item.tenant} ${toTraceId(item.trace)}`))
    for (const { alert, required, forbidden } of models) {
      const matchesAt = (deadlineMs: number): boolean => {
        const kinds = trace.filter(({ timeMs }) => timeMs <= deadlineMs).map(({ kind }) => kind);
        return required.every((kind) => kinds.includes(kind)) && !kinds.includes(forbidden);
      };
      const trigger = trace.find(({ kind, timeMs }) => kind === required[0] && matchesAt(timeMs + afterMs));
      if (trigger === undefined) continue;
      firings.push(`${alert} ${key} at ${trigger.timeMs + afterMs}`);
      if (matchesAt(Infinity)) matching.push(`${alert} ${key}`);
    }
  return { firings: firings.toSorted(), matching };
}

const formatKey = ({ alert, tenant, traceId }: AlertTransition): string => `${alert} ${tenant} ${traceId}`;
const listFirings = (transitions: readonly AlertTransition[]): string[] =>
  transitions
    .filter(({ state }) => state === 'firing')
    .map((firing) => `${formatKey(firing)} at ${firing.timeMs}`)
    .toSorted();

async function simulateRules(seed: number, steps: number): Promise<void> {
  const random = new SimRandom(seed);
  const rules = tenants.flatMap((tenant) => models.map(({ alert, query }) => ({ alert, tenant, query, after: '1s' })));
  const packing = { packEntriesMax: 8, packPollMs: 250, packSavingsPercentMin: -1_000 };
  const tuning = { ...packing, alertTracesMax: maxTrackedTraces, alertTransitionsMax: random.pick([2, 5, 1_000]) };
  const cluster = new AlertCluster(rules, { tuning });
  for (const node of cluster.nodes) node.packAfterMs = random.pick([200, 3_000, null]);
  await cluster.startAll();
  await cluster.runUntil(() => cluster.status.state === 'ok');
  const items = await runWorkload(cluster, random, steps);
  cluster.network.heal();
  for (const { skew } of cluster.nodes) skew.offsetMs = 3_000;
  await cluster.start(...cluster.nodes.filter(({ store }) => store === null));
  await cluster.runFor(20_000);
  await cluster.waitUntilCaughtUp();

  const { firings, matching } = await computeExpected(cluster, items);
  const transitions = await cluster.readTransitions();
  expect(listFirings(transitions), 'the firings differ from the model').toEqual(firings);
  for (const { runningStore } of cluster.nodes)
    expect(await cluster.readTransitions(runningStore)).toEqual(transitions);
  // The events omit the firings of deleted traces, but the log has them.
  const stored = (await cluster.readEntries()).flatMap((entry) =>
    entry.kind === 'alert' ? (decodeStoredEvent(entry)?.transitions ?? []) : [],
  );
  for (const [key, history] of Map.groupBy(stored, formatKey))
    expect(history.map(({ state }) => state).join(), key).toBe(matching.includes(key) ? 'firing' : 'firing,resolved');
  for (const { alert, tenant, openTraces, hasOverflow } of cluster.store.alerts.list(null)) {
    const expected = matching.filter((key) => key.startsWith(`${alert} ${tenant} `));
    expect(expected).toEqual(expect.arrayContaining(openTraces.map(({ traceId }) => `${alert} ${tenant} ${traceId}`)));
    expect([openTraces.length, hasOverflow]).toEqual([
      Math.min(expected.length, maxTrackedTraces),
      expected.length > maxTrackedTraces,
    ]);
  }
  expect(listFirings((await cluster.backtest(0, tenants)).flatMap((result) => result.transitions))).toEqual(firings);
}

const seeds = Array.from({ length: isDeep ? 5 : 1 }, (_, offset) => testSeed + offset);

test.for(seeds)('the live run and the backtest fire the traces that the log implies (seed %d)', (seed) =>
  simulateRules(seed, isDeep ? 400 : 150),
);

test('the model catches a planted bug that commits a cursor without its transitions', async () => {
  const { proposeAlert } = ControlProposer.prototype;
  const plant = vi.spyOn(ControlProposer.prototype, 'proposeAlert');
  onTestFinished(() => plant.mockRestore());
  plant.mockImplementation(function (this: ControlProposer, payload, previousIndex) {
    const stateOnly = payload.subarray(0, 1 + payload.indexOf(0x0a));
    return proposeAlert.call(this, plant.mock.calls.length % 2 === 0 ? stateOnly : payload, previousIndex);
  });
  await expect(simulateRules(1, 150)).rejects.toThrow('the firings differ from the model');
});
