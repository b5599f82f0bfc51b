/**
 * Runs each row of the corruption table in corruption/rows.ts: one of three nodes is stopped, corrupted and restarted
 * under load. In every row, no acknowledged span is lost, no ready node returns a wrong or incomplete trace, the other
 * nodes keep serving, and the corrupted node shows exactly the outcomes that the row lists.
 *
 * Covers rules A3, A4 and F3 in docs/protocol.md, and invariant X9 in test/sim/invariants.ts.
 */
import { cpSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { LocalCluster } from '../../src/cli/dev/local-cluster.ts';
import type { LocalNode } from '../../src/cli/dev/local-node.ts';
import { limits } from '../../src/common/limits.ts';
import { computeFingerprint } from '../../src/store/blocks/fingerprint.ts';
import { postingBucketCount, getPostingBucket } from '../../src/store/index/postings.ts';
import { createSmallExport, type SmallExport } from '../support/otlp-workload.ts';
import { eventually, QuorateClient } from '../support/quorate-client.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { TrafficGenerator } from '../support/traffic.ts';
import { corruptionRows, type CorruptionRow, type CorruptionOutcome } from './corruption/rows.ts';

const victim = 'n3';
const others = ['n1', 'n2'];
const readIntervalMs = 30;
/** Maximum number of aborts before the node must either stay up or exit with an error message. */
const maxCrashes = 4;

let directory: string;
/** Span IDs by trace ID, for the traces that are stored before each row runs. */
const stored = new Map<string, Set<string>>();

/** A cluster on copied data directories, with a client for each node. */
class Fixture {
  readonly cluster: LocalCluster;
  readonly clients: readonly QuorateClient[];
  readonly lines: string[];

  private constructor(cluster: LocalCluster, lines: string[]) {
    this.cluster = cluster;
    this.lines = lines;
    this.clients = cluster.nodes.map(({ id, http }) => new QuorateClient({ id, url: http }));
  }

  static async prepare(data: string): Promise<Fixture> {
    const lines: string[] = [];
    const onLine = (id: string, line: string): unknown => id === victim && lines.push(line);
    return new Fixture(await LocalCluster.prepare({ data, onLine }), lines);
  }

  get ids(): readonly string[] {
    return this.clients.map(({ id }) => id);
  }

  get victim(): LocalNode {
    return this.cluster.node(victim);
  }

  client(id: string): QuorateClient {
    const match = this.clients.find((client) => client.id === id);
    if (match === undefined) throw new Error(`there is no node ${id}`);
    return match;
  }

  async start(ids: readonly string[]): Promise<void> {
    await Promise.all(ids.map((id) => this.cluster.node(id).start()));
  }

  async stop(): Promise<void> {
    for (const client of this.clients) client.close();
    await this.cluster.stop();
  }
}

/**
 * Writes `count` exports sequentially through each node. Every `trackEvery`-th export includes a trace that is read
 * back later.
 */
async function fill(fixture: Fixture, ids: readonly string[], count: number, trackEvery = 5): Promise<void> {
  const write = async (id: string): Promise<void> => {
    const random = new SeededRandom(stored.size + count + Number(id.slice(1)));
    for (let written = 0; written < count; written += 1) {
      // Filler traces that are never read. They make an index flush larger than a block of LevelDB's write-ahead log.
      const bodies = Array.from({ length: 4 }, () => createSmallExport(random, { spans: 1 }).body);
      const tracked = written % trackEvery === 0 ? createTrackedExport(random) : null;
      if (tracked !== null) bodies.push(tracked.body);
      const { outcome, detail } = await fixture.client(id).export(Buffer.concat(bodies));
      if (outcome !== 'ok') throw new Error(`${id}: ${detail}`);
      const spans = stored.get(tracked?.traceId ?? '');
      for (const span of tracked?.spanIds ?? []) spans?.add(span);
    }
  };
  await Promise.all(ids.map(write));
}

/**
 * Creates an export for a tracked trace. There is one trace per index bucket, so reading all of them covers the entire
 * index.
 */
function createTrackedExport(random: SeededRandom): SmallExport {
  const traceId = stored.size < postingBucketCount ? createIdInUnusedBucket(random) : random.pick([...stored.keys()]);
  if (!stored.has(traceId)) stored.set(traceId, new Set());
  return createSmallExport(random, { spans: 2, traceId });
}

function createIdInUnusedBucket(random: SeededRandom): string {
  const toBucket = (id: string): number => getPostingBucket(computeFingerprint(Buffer.from(id, 'hex')));
  const taken = new Set([...stored.keys()].map(toBucket));
  for (;;) {
    const { traceId } = createSmallExport(random, { spans: 1 });
    if (!taken.has(toBucket(traceId))) return traceId;
  }
}

/**
 * Prepares three stopped nodes. Each log and index has a table and a write-ahead log, and the index's write-ahead log
 * holds several flushes.
 */
beforeAll(async () => {
  directory = mkdtempSync(join(tmpdir(), 'quorate-corruption-'));
  const fixture = await Fixture.prepare(join(directory, 'before'));
  try {
    const all = [...others, victim];
    await fixture.start(all);
    // Write every tracked trace into the window that becomes the largest table of the index.
    await fill(fixture, all, Math.ceil(postingBucketCount / all.length), 1);
    await fixture.cluster.stop();
    await fixture.start(all);
    await fill(fixture, all, 20);
    await fixture.victim.stop();
    cpSync(fixture.victim.data, join(directory, 'earlier'), { recursive: true });
    await fixture.start([victim]);
    await fill(fixture, all, Math.ceil((2.2 * limits.indexFlushEntries) / all.length));
    await fixture.victim.stop();
    await fill(fixture, others, 50);
  } finally {
    await fixture.stop();
  }
}, 300_000);

afterAll(() => rmSync(directory, { recursive: true, force: true }));

/** Continuously reads the tracked traces through every node, and records incomplete or wrong responses. */
class Reader {
  readonly violations: string[] = [];
  readonly #fixture: Fixture;
  #stopped = false;
  readonly #running: Promise<void>[];

  constructor(fixture: Fixture) {
    this.#fixture = fixture;
    this.#running = fixture.clients.map((client, n) => this.#read(client, new SeededRandom(n)));
  }

  async #read(client: QuorateClient, random: SeededRandom): Promise<void> {
    while (!this.#stopped) {
      const trace = random.pick([...stored.keys()]);
      const spans = await client.fetchSpanIds(trace).catch(() => null);
      if (spans !== null) this.#checkResponse(client, trace, spans);
      await delay(readIntervalMs);
    }
  }

  #checkResponse({ id }: QuorateClient, trace: string, spans: readonly string[]): void {
    const expected = stored.get(trace) ?? new Set();
    if (spans.length !== expected.size || !spans.every((span) => expected.has(span)))
      this.violations.push(`${id} returned ${spans.length} of ${expected.size} spans of ${trace}`);
  }

  /** Reads every trace through the given nodes, retrying until each responds. */
  async readAll(ids: readonly string[]): Promise<void> {
    await Promise.all(ids.map(async (id) => this.#readAllFrom(this.#fixture.client(id))));
  }

  async #readAllFrom(client: QuorateClient): Promise<void> {
    for (const trace of stored.keys()) {
      const spans = await eventually(`${trace} from ${client.id}`, () =>
        client.fetchSpanIds(trace).catch(() => undefined),
      );
      this.#checkResponse(client, trace, spans);
    }
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    await Promise.all(this.#running);
  }
}

const outcomePatterns: readonly (readonly [CorruptionOutcome, RegExp])[] = [
  ['repaired', /repaired a corrupt log entry/],
  ['recovering', /acknowledged log entries are missing from disk/],
  ['rebuilt', /rebuilding the index from the log/],
  ['new incarnation', /hard-state file is missing or unreadable/],
];

/** Derives the outcomes from the corrupted node's log output and exit status. */
function detectOutcomes(fixture: Fixture, exitStatus: string | null): readonly CorruptionOutcome[] {
  const seen = outcomePatterns.flatMap(([outcome, pattern]) =>
    fixture.lines.some((line) => pattern.test(line)) ? [outcome] : [],
  );
  if (exitStatus === 'exit code 1') return [...seen, 'exits'];
  if (exitStatus !== null) throw new Error(`${victim} ended with ${exitStatus}:\n${fixture.lines.join('\n')}`);
  return seen.length === 0 ? ['unaffected'] : seen;
}

async function runRow(row: CorruptionRow): Promise<void> {
  const data = mkdtempSync(join(directory, 'row-'));
  cpSync(join(directory, 'before'), data, { recursive: true });
  const inputs = {
    traceIds: [...stored.keys()],
    olderCopy: join(directory, 'earlier'),
    otherNode: join(directory, 'before', 'n1'),
  };
  const fixture = await Fixture.prepare(data);
  onTestFinished(async () => {
    await fixture.stop();
    rmSync(data, { recursive: true });
  });
  if (row.isKnownToPeers === true) {
    await fixture.start(fixture.ids);
    await eventually('a leader', async () => (await fixture.client('n1').fetchClusterView())?.leader);
    await fixture.victim.stop();
    fixture.lines.length = 0;
  } else await fixture.start(others);
  row.inflict(fixture.victim.data, inputs);

  const traffic = new TrafficGenerator(fixture, 1);
  traffic.start();
  const reader = new Reader(fixture);
  await traffic.waitForAcks(20, others);
  let exitStatus: string | null = null;
  const spawn = (remainingRestarts: number): void => {
    fixture.victim.spawn();
    void fixture.victim.exited.then((status) => {
      if (status === 'SIGABRT' && remainingRestarts > 0) spawn(remainingRestarts - 1);
      else exitStatus = status;
    });
  };
  spawn(row.mayCrash === true ? maxCrashes : 0);
  await eventually(`${victim} to become ready or exit`, async () => exitStatus ?? fixture.victim.isReady());
  const serving = exitStatus === null ? fixture.ids : others;
  await traffic.waitForAcks(20, others);
  if (serving.length > others.length) await traffic.waitForAcks(20, [victim]);
  await reader.readAll(serving);
  await reader.stop();
  await traffic.finish(serving);
  expect(reader.violations).toEqual([]);
  expect(detectOutcomes(fixture, exitStatus), fixture.lines.join('\n')).toEqual(row.outcomes);
  for (const message of row.messages) expect(fixture.lines.join('\n')).toContain(message);
}

test.each(corruptionRows)('$part: $damage: $outcomes', runRow);
