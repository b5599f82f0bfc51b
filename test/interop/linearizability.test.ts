/**
 * Checks histories of real processes with Porcupine, against a model that is independent of test/support/history.ts.
 *
 * Faults end when enough operations have completed, not after a fixed time, so a slow machine exercises the same
 * scenarios. `SEED=n` repeats the fault schedule, but not the timing of requests.
 */
import { expect, onTestFailed, onTestFinished, test } from 'vitest';
import type { TestCluster } from '../support/cluster.ts';
import { startTestCluster } from '../support/fixtures.ts';
import { LinkProxies } from '../support/link-proxies.ts';
import { waitForLeader, eventually } from '../support/quorate-client.ts';
import { testSeed, SeededRandom } from '../support/seeded-random.ts';
import {
  assertAccepted,
  buildChecker,
  type Operation,
  type OperationKind,
  type Outcome,
  type Verdict,
} from './linearizability/history.ts';
import { RecordingClient } from './linearizability/recording-client.ts';
import { Workload } from './linearizability/workload.ts';

/** Only a cluster that has stopped making progress reaches this timeout. */
const waitOptions = { timeoutMs: 120_000, intervalMs: 50 };
const operationKinds: readonly OperationKind[] = ['export', 'lookup', 'search', 'delete'];
const faultKinds = ['kill', 'pause', 'partition'] as const;
const roles = ['leader', 'follower'] as const;
/** Successful operations that a node must serve before the schedule moves on. */
const progressPerNode: Record<OperationKind, number> = { export: 10, lookup: 10, search: 10, delete: 1 };

type FaultKind = (typeof faultKinds)[number];

interface Fixture {
  readonly cluster: TestCluster;
  readonly links: LinkProxies;
  readonly client: RecordingClient;
}

/** Operations are separated by semicolons and written as `START-END KIND OUTCOME SPAN...`. */
const examples: readonly (readonly [name: string, verdict: Verdict, history: string])[] = [
  [
    'reads return acknowledged spans in any order',
    'Ok',
    '1-2 export ok a; 3-4 export ok b; 5-6 lookup ok b a; 7-8 search ok a b',
  ],
  ['reads overlap an export', 'Ok', '1-6 export ok a; 2-3 lookup ok; 4-5 search ok a'],
  ['a retried span is returned once', 'Ok', '1-2 export ok a; 3-4 export ok a; 5-6 lookup ok a'],
  ['an indeterminate export never takes effect', 'Ok', '1-2 export unknown a; 3-4 lookup ok'],
  ['an indeterminate export takes effect late', 'Ok', '1-2 export unknown a; 3-4 lookup ok; 5-6 lookup ok a'],
  ['an indeterminate deletion never takes effect', 'Ok', '1-2 export ok a; 3-4 delete unknown; 5-6 lookup ok a'],
  [
    'an indeterminate deletion takes effect late',
    'Ok',
    '1-2 export ok a; 3-4 delete unknown; 5-6 lookup ok a; 7-8 lookup ok',
  ],
  ['a deleted trace rejects spans', 'Ok', '1-2 export ok a; 3-4 delete ok; 5-6 export rejected b; 7-8 delete ok'],
  ['concurrent deletions both succeed', 'Ok', '1-2 export ok a; 3-5 delete ok; 4-6 delete ok'],
  ['a trace without spans is deleted', 'Ok', '1-2 delete ok; 3-4 export rejected a'],
  ['an export overlaps the deletion', 'Ok', '1-4 export ok a; 2-3 delete ok; 5-6 lookup ok'],
  ['an export after the deletion is indeterminate', 'Ok', '1-2 delete ok; 3-4 export unknown a; 5-6 lookup ok'],

  ['a lookup misses an acknowledged span', 'Illegal', '1-2 export ok a; 3-4 lookup ok'],
  ['a search misses an acknowledged span', 'Illegal', '1-2 export ok a; 3-4 export ok b; 5-6 search ok a'],
  ['a span is returned twice', 'Illegal', '1-2 export ok a; 3-4 export ok a; 5-6 lookup ok a a'],
  ['a span is returned before it is sent', 'Illegal', '1-2 lookup ok a; 3-4 export unknown a'],
  ['a span disappears', 'Illegal', '1-2 export unknown a; 3-4 lookup ok a; 5-6 search ok'],
  [
    'reads disagree on the order of exports',
    'Illegal',
    '1-7 export ok a; 2-8 export ok b; 3-5 lookup ok a; 4-6 lookup ok b',
  ],
  ['a deleted trace is returned', 'Illegal', '1-2 export ok a; 3-4 delete ok; 5-6 search ok a'],
  [
    'a span sent after the deletion is returned',
    'Illegal',
    '1-2 export ok a; 3-4 delete ok; 5-6 export unknown b; 7-8 lookup ok b',
  ],
  [
    'an indeterminate deletion is undone',
    'Illegal',
    '1-2 export ok a; 3-4 delete unknown; 5-6 lookup ok; 7-8 lookup ok a',
  ],
  ['a span is rejected without a deletion', 'Illegal', '1-2 export rejected a'],
  [
    'a span is acknowledged after the deletion and stays hidden',
    'Illegal',
    '1-2 export ok a; 3-4 delete ok; 5-6 export ok b; 7-8 lookup ok',
  ],
  ['deleting a trace without spans leaves no tombstone', 'Illegal', '1-2 delete ok; 3-4 export ok a'],
];

test('the model accepts legal histories and rejects illegal ones', async ({ skip }) => {
  const check = await buildChecker(skip);
  const verdicts = await check(examples.flatMap(([name, , history]) => parseHistory(name, history)));
  expect(verdicts).toEqual(Object.fromEntries(examples.map(([name, verdict]) => [name, verdict])));
});

test('the checker detects stale lookups and searches on a partitioned node', async ({ skip }) => {
  const check = await buildChecker(skip);
  const fixture = await startCluster();
  const { cluster, client } = fixture;
  const { id: leader } = await waitForLeader(cluster.clients, waitOptions.timeoutMs);
  const random = new SeededRandom(testSeed);
  const isolated = random.pick(cluster.clientsExcept(leader)).id;
  const [firstSpan, secondSpan] = ['1'.repeat(16), '2'.repeat(16)];
  // Use one trace for each combination, so that each stale read must be rejected independently.
  const cases = (['lookup', 'search'] as const).flatMap((read) =>
    (['export', 'delete'] as const).map((missed) => ({ read, missed, trace: random.bytes(16).toString('hex') })),
  );

  for (const { trace } of cases) {
    await retry(() => client.export(leader, trace, firstSpan));
    // A linearizable read proves that the node has applied the first span.
    await retry(() => client.lookup(isolated, trace));
  }
  await injectFault(fixture, 'partition', isolated);
  for (const { read, missed, trace } of cases) {
    await retry(() => (missed === 'export' ? client.export(leader, trace, secondSpan) : client.delete(leader, trace)));
    await retry(() => client[read](leader, trace));
  }
  await assertAccepted(check, client.history);

  for (const { read, trace } of cases)
    expect((await retry(() => client[read](isolated, trace, 'stale'))).spans).toEqual([firstSpan]);
  expect(await check(client.history)).toEqual(Object.fromEntries(cases.map(({ trace }) => [trace, 'Illegal'])));
});

test('exports, lookups, searches and deletions are linearizable under kills, pauses and partitions', async ({
  skip,
}) => {
  onTestFailed(() => void process.stderr.write(`Repeat the fault schedule with SEED=${testSeed}\n`));
  const check = await buildChecker(skip);
  const fixture = await startCluster();
  const { cluster, client } = fixture;
  const random = new SeededRandom(testSeed);
  const workload = new Workload(client, cluster.ids, new SeededRandom(random.uint32()));
  onTestFinished(() => workload.stop());

  const faults: string[] = [];
  const waitForProgress = async (nodes: readonly string[]): Promise<void> => {
    const [since, offset] = [client.now, client.history.length];
    client.lastFailures.clear();
    let counts: Record<string, number> = {};
    const hasProgressed = async (): Promise<boolean> => {
      workload.assertHealthy();
      const recent = client.history.slice(offset).filter(({ call, outcome }) => call > since && outcome === 'ok');
      counts = tally(recent.map(({ node, kind }) => `${node} ${kind}`));
      return nodes.every((node) =>
        operationKinds.every((kind) => (counts[`${node} ${kind}`] ?? 0) >= progressPerNode[kind]),
      );
    };
    try {
      await eventually(`every kind of operation to succeed on ${nodes.join(', ')}`, hasProgressed, waitOptions);
    } catch (error) {
      const report = { completedFaults: faults, counts, lastFailures: Object.fromEntries(client.lastFailures) };
      throw new Error(`no progress on ${nodes.join(', ')}: ${JSON.stringify(report, null, 1)}`, { cause: error });
    }
  };

  const terms = new Set<number>();
  try {
    await waitForProgress(cluster.ids);
    for (const { kind, role } of createSchedule(random)) {
      const leader = await waitForLeader(cluster.clients, waitOptions.timeoutMs);
      terms.add(leader.term);
      const follower = random.pick(cluster.clientsExcept(leader.id)).id;
      const victim = role === 'leader' ? leader.id : follower;
      const majority = cluster.clientsExcept(victim).map(({ id }) => id);
      const recover = await injectFault(fixture, kind, victim);
      await waitForProgress(majority);

      // The victim's workers may all be blocked, so send it requests for a trace that it cannot have received. A
      // paused node handles them as soon as it resumes, when it may still consider itself the leader.
      const trace = random.bytes(16).toString('hex');
      await retry(() => client.export(role === 'leader' ? follower : leader.id, trace, '1'.repeat(16)));
      const probes = Promise.all([
        client.lookup(victim, trace),
        client.search(victim, trace),
        client.export(victim, trace, '2'.repeat(16)),
        client.delete(victim, trace),
      ]);
      if (kind === 'partition') {
        const outcomes = (await probes).map((operation) => operation?.outcome);
        expect(outcomes, 'responses of an isolated node').toEqual([undefined, undefined, 'unknown', 'unknown']);
      }
      await Promise.all([probes, recover()]);

      // The deletion and the export ensure that every run has a `rejected` outcome.
      await retry(() => client.delete(victim, trace));
      await retry(() => client.export(victim, trace, '3'.repeat(16)));
      await waitForProgress(cluster.ids);
      faults.push(`${kind} ${role}`);
    }
    terms.add((await waitForLeader(cluster.clients, waitOptions.timeoutMs)).term);
    await workload.stop();
    workload.assertHealthy();

    // Final reads expose writes that were lost, and deletions that were undone, in traces that the workload has
    // retired.
    const traces = [...new Set(client.history.map(({ trace }) => trace))];
    await Promise.all(
      cluster.ids.map(async (node) => {
        for (const trace of traces) {
          await retry(() => client.lookup(node, trace));
          await retry(() => client.search(node, trace));
        }
      }),
    );
  } finally {
    // If the schedule fails, a violation in the history so far is the more useful error.
    await workload.stop();
    await assertAccepted(check, client.history);
  }

  const operations = tally(client.history.map(({ kind, outcome }) => `${kind} ${outcome}`));
  const summary = {
    seed: testSeed,
    total: client.history.length,
    operations,
    faults: tally(faults),
    terms: terms.size,
  };
  process.stderr.write(`linearizability: ${JSON.stringify(summary)}\n`);
  for (const kind of faultKinds) for (const role of roles) expect(summary.faults[`${kind} ${role}`]).toBe(1);
  expect(terms.size, 'leader terms').toBeGreaterThan(faultKinds.length);
  for (const kind of operationKinds)
    expect(operations[`${kind} ok`], kind).toBeGreaterThanOrEqual(faults.length * progressPerNode[kind]);
  for (const outcome of ['export unknown', 'export rejected', 'delete unknown'])
    expect(operations[outcome] ?? 0, outcome).toBeGreaterThan(0);
  const nonEmpty = tally(client.history.filter(({ spans }) => spans.length > 0).map(({ kind }) => kind));
  for (const kind of ['lookup', 'search'])
    expect(nonEmpty[kind] ?? 0, `${kind} results with spans`).toBeGreaterThan(faults.length);
});

/** Starts three nodes that reach each other only through proxies. */
async function startCluster(): Promise<Fixture> {
  const links = new LinkProxies();
  onTestFinished(() => links.close());
  const cluster = await startTestCluster({
    // Each node advertises an unused address, so that its peers cannot bypass the proxies.
    mapPeerAddress: async (from, to, address) => (from === to ? '127.0.0.1:1' : links.open(from, to, address)),
    settings: { QUORATE_LOG_LEVEL: 'info' },
  });
  const client = new RecordingClient(cluster.nodes);
  onTestFinished(() => client.close());
  return { cluster, links, client };
}

/** Returns every combination of fault and role, in random order. */
function createSchedule(random: SeededRandom): { kind: FaultKind; role: (typeof roles)[number] }[] {
  return faultKinds
    .flatMap((kind) => roles.map((role) => ({ kind, role, order: random.fraction() })))
    .toSorted((a, b) => a.order - b.order);
}

/** Returns a function that ends the fault. */
async function injectFault({ cluster, links }: Fixture, kind: FaultKind, id: string): Promise<() => Promise<void>> {
  const node = cluster.node(id);
  if (kind === 'partition') {
    for (const peer of cluster.clientsExcept(id)) {
      links.cut(id, peer.id, 'bytes');
      links.cut(peer.id, id, 'bytes');
    }
    return async () => links.heal();
  }
  await node.kill(kind === 'kill' ? 'SIGKILL' : 'SIGSTOP');
  return () => (kind === 'kill' ? node.start({ ready: false }) : node.kill('SIGCONT'));
}

/** Repeats a request until it has a definite outcome. Every attempt is recorded. */
function retry(send: () => Promise<Operation | null>): Promise<Operation> {
  const attempt = async (): Promise<Operation | false> => {
    const operation = await send();
    return operation !== null && operation.outcome !== 'unknown' && operation;
  };
  // The long interval limits the number of indeterminate writes in the history of the trace.
  return eventually('a definite response', attempt, { ...waitOptions, intervalMs: 1_000 });
}

function tally(keys: readonly string[]): Record<string, number> {
  const counts: Record<string, number> = {};
  for (const key of keys.toSorted()) counts[key] = (counts[key] ?? 0) + 1;
  return counts;
}

function parseHistory(trace: string, text: string): Operation[] {
  return text.split('; ').map((operation) => {
    const [call, end, kind, outcome, ...spans] = operation.replace('-', ' ').split(' ');
    const times = { call: Number(call), return: Number(end) };
    return { trace, node: 'n1', kind: kind as OperationKind, outcome: outcome as Outcome, spans, ...times };
  });
}
