/**
 * Draws traffic with long and late spans, retries, deletions, edits of the rules and changes of leader. Compares the
 * transitions with a naive evaluation, and checks that every alert that opens closes exactly once (rules AL6 and AL7 in
 * docs/protocol.md).
 */
import { expect, test } from 'vitest';
import type { AlertTransition } from '../../src/common/alert-types.ts';
import { minuteMs } from '../../src/common/units.ts';
import { decodeStoredEvent } from '../../src/service/alerts/alert-event.ts';
import { AlertCluster, paymentRule, toTraceId } from '../service/alerts/alert-cluster.ts';
import type { ClusterNode } from '../service/store-cluster.ts';
import { isDeep } from '../support/depth.ts';
import { testSeed } from '../support/seeded-random.ts';
import { epochMs } from './platform/clock.ts';
import { SimRandom } from './platform/random.ts';

const [windowMs, afterMs, bound, services] = [2 * minuteMs, 20_000, 1, ['agent', 'batch']];
const jobRule = {
  alert: 'Jobs',
  query: 'operation:job',
  threshold: `count > ${bound}`,
  by: ['service'],
  window: '2m',
  after: '20s',
};
/** Each step happens 30 s into its minute: after one window was due, and long before the next. */
const startMs = epochMs + 20 * minuteMs;

interface Job {
  readonly trace: number;
  readonly service: string;
  readonly startMs: number;
  readonly durationMs: number;
  readonly arrivalMs: number;
  deletedAtMs: number;
}

/** Returns the time at which the job counts, or null if it is late. */
function findCountedMs({ startMs: jobStartMs, durationMs, arrivalMs }: Job): number | null {
  const lastDueMs = Math.floor((jobStartMs + windowMs) / minuteMs) * minuteMs + afterMs;
  if (arrivalMs < lastDueMs) return jobStartMs;
  return arrivalMs <= jobStartMs + durationMs + afterMs ? jobStartMs + durationMs : null;
}

function listExpectedTransitions(jobs: readonly Job[], minutes: number): string[] {
  const [lines, firing] = [[] as string[], new Set<string>()];
  for (let endMs = startMs + minuteMs; endMs <= startMs + minutes * minuteMs; endMs += minuteMs)
    for (const service of services) {
      const dueMs = endMs + afterMs;
      const { length } = jobs.filter((job) => {
        const timeMs = findCountedMs(job) ?? 0;
        const isStored = job.arrivalMs < dueMs && job.deletedAtMs > dueMs;
        return job.service === service && isStored && timeMs >= endMs - windowMs && timeMs < endMs;
      });
      if (length > bound === firing.has(service)) continue;
      if (!firing.delete(service)) firing.add(service);
      lines.push(`${dueMs} ${service} ${length > bound ? 'firing' : 'resolved'} ${length}`);
    }
  return lines.toSorted();
}

async function simulate(seed: number, minutes: number): Promise<void> {
  const random = new SimRandom(seed);
  let traceRule: object = { ...paymentRule, after: '70s' };
  const tuning = { alertTracesMax: 2, alertTransitionsMax: random.pick([2, 1_000]), alertGraceMs: 500 };
  const cluster = await new AlertCluster([], { tuning }).startAll();
  const skipTo = (timeMs: number): Promise<void> => cluster.skip(Math.round(timeMs - cluster.store.events.logTimeMs));
  await skipTo(startMs + 25_000);
  cluster.setRules([traceRule, jobRule]);
  await cluster.runFor(1_000);
  const [jobs, unbooked, deleted] = [[] as Job[], new Set<number>(), new Set<number>()];
  let trace = 0;
  for (let minute = 0; minute < minutes; minute += 1) {
    const nowMs = startMs + minute * minuteMs + 30_000;
    for (let count = random.below(4); count > 0; count -= 1) {
      const durationMs = random.pick([1, 100_000, 15 * minuteMs]);
      const endMs = nowMs - random.pick([0, 0, 0, 4 * minuteMs]);
      const job = { trace: (trace += 1), service: random.pick(services), startMs: endMs - durationMs, durationMs };
      jobs.push({ ...job, arrivalMs: nowMs, deletedAtMs: Infinity });
      for (let copies = random.pick([1, 1, 2]); copies > 0; copies -= 1)
        await cluster.send(job.service, [job.trace], { ...job, name: 'job' });
    }
    const payments = Array.from({ length: random.below(4) }, () => (trace += 1));
    if (payments.length > 0) await cluster.send('payment', payments);
    for (const payment of payments)
      if (random.chance(0.3)) await cluster.send('ledger', [payment]);
      else unbooked.add(payment);
    const event = random.pick(['rename', 'rename', 'relabel', 'requery', 'delete', 'delete', 'crash']);
    if (event === 'rename') traceRule = { ...traceRule, alert: `NoLedger${minute}` };
    if (event === 'relabel') traceRule = { ...traceRule, labels: { minute } };
    if (event === 'requery') traceRule = { ...traceRule, query: `${paymentRule.query} !{service:s${minute}}` };
    cluster.setRules([traceRule, jobRule]);
    if (event === 'delete' && trace > 0) {
      const victim = 1 + random.below(trace);
      await cluster.deleteTrace(victim);
      deleted.add(victim);
      for (const job of jobs) if (job.trace === victim) job.deletedAtMs = Math.min(job.deletedAtMs, nowMs);
    }
    if (event === 'crash') {
      (cluster.leader as ClusterNode).crash();
      await cluster.runUntil(() => cluster.leader !== null);
      await cluster.startAll();
    }
    await cluster.runFor(1_000);
    await skipTo(nowMs + minuteMs - 5_000);
  }
  cluster.setRules([traceRule]);
  await cluster.skip(2 * minuteMs);
  const { openTraces, overflowCount } = cluster.status;
  expect(openTraces.length + overflowCount).toBe(unbooked.difference(deleted).size);
  cluster.setRules([]);
  await cluster.runFor(3_000);

  const transitions = (await cluster.readEntries()).flatMap((entry) =>
    entry.kind === 'alert' ? (decodeStoredEvent(entry)?.transitions ?? []) : [],
  );
  const measured = transitions.filter(({ alert, reason }) => alert === 'Jobs' && reason !== 'rule-changed');
  expect(
    measured.map(({ timeMs, group, state, value }) => `${timeMs} ${group?.service} ${state} ${value}`).toSorted(),
  ).toEqual(listExpectedTransitions(jobs, minutes));
  const firedIds = new Set(transitions.flatMap(({ traceId }) => traceId ?? []));
  expect(firedIds.difference(new Set([...deleted].map(toTraceId)))).toEqual(
    new Set([...unbooked.difference(deleted)].map(toTraceId)),
  );
  const getKey = ({ alert, traceId, group }: AlertTransition): string => `${alert} ${traceId ?? group?.service}`;
  for (const [key, history] of Map.groupBy(transitions, getKey))
    expect(history.map(({ state, reason }) => (reason ? 'closed' : state)).join(' '), key).toMatch(
      key.startsWith('Jobs') ? /^(?:firing closed ?)+$/ : /^firing closed$/,
    );
}

test.for(Array.from({ length: isDeep ? 10 : 1 }, (_, offset) => testSeed + offset))(
  'the transitions are those of a naive evaluation, and each alert closes once (seed %d)',
  (seed) => simulate(seed, isDeep ? 40 : 14),
);
