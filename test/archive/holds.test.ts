/** A held trace stays in the archive, whatever the rules say, until it is released. */
import { expect, test } from 'vitest';
import { parseHeldTraceId } from '../../src/archive/file-name.ts';
import { toError } from '../../src/common/errors.ts';
import { asIndex } from '../../src/raft/types.ts';
import type { Hold } from '../../src/store/log/archive-record.ts';
import { maxHoldChanges } from '../../src/store/log/hold-list.ts';
import { parseEntryKey, journalKey } from '../../src/store/log/log-keys.ts';
import { traceIdOf } from '../store/exports.ts';
import { type ClusterNode, StoreCluster, type StoreClusterOptions } from '../service/store-cluster.ts';
import { hasTrace, MemoryWorker } from './memory-worker.ts';

const everyMs = 5_000;
const dayMs = 86_400_000;
const idOf = (trace: number): string => Buffer.from(traceIdOf(trace)).toString('hex');

class Held extends StoreCluster {
  readonly place: MemoryWorker;

  constructor(place: MemoryWorker, options: Partial<StoreClusterOptions> = {}) {
    const settings = { everyMs, keep: [{ service: '*', days: 2 }] };
    super({
      ...{ logVerifyBytes: 1e6, archive: { location: 'memory', settings, worker: place } },
      ...options,
      tuning: { archiveAroundMs: 1_000, ...options.tuning },
    });
    this.place = place;
  }

  async begin(): Promise<void> {
    await this.start(...this.nodes);
    await this.caughtUp();
    await this.runFor(2_000);
  }

  get follower(): ClusterNode {
    return this.nodes.find((node) => node !== this.leader && node.store !== null) as ClusterNode;
  }

  /** Resolves with the refusal; null: it was done. */
  async hold(trace: number, ticket: string, at = this.follower): Promise<string | null> {
    const { archive } = at.opened;
    const change = { what: 'hold', traceId: idOf(trace), ticket, by: 'ada', seen: archive.latestEntryIndex } as const;
    return this.scheduler.complete(archive.change(change).then(() => null, messageOf));
  }

  async release(trace: number, ticket: string | null = null, at = this.follower): Promise<string | null> {
    const change = { what: 'release', traceId: idOf(trace), ticket } as const;
    return this.scheduler.complete(at.opened.archive.change(change).then(() => null, messageOf));
  }

  /** Lets days pass. New spans confirm the time, and a new leader looks at once. */
  async pass(days: number, trace: number): Promise<void> {
    for (const { skew } of this.nodes) skew.offsetMs += days * dayMs;
    await this.runFor(3_000);
    await this.write(this.nodes.find(({ store }) => store?.ready === true) as ClusterNode, [trace]);
    await this.runFor(2 * everyMs + 2_000);
    const { leader } = this;
    leader?.crash();
    await this.until(() => this.leader !== null && this.leader.opened.ready);
    if (leader !== null) await this.start(leader);
    await this.caughtUp();
    await this.runFor(5_000);
  }

  /** The files that have the trace. */
  filesWith(trace: number): readonly string[] {
    return [...this.place.files].flatMap(([name, entries]) =>
      entries.some(({ payload }) => hasTrace(payload, idOf(trace))) ? [name] : [],
    );
  }
}

const messageOf = (error: unknown): string => toError(error).message;
const ticketsOf = (holds: readonly Hold[]): string[] => holds.map(({ ticket }) => ticket);

test('a held trace outlives its files, also with spans that come later, and expires once it is released', async () => {
  const cluster = new Held(new MemoryWorker());
  await cluster.begin();
  await cluster.write(cluster.nodes[0], [1, 2]);
  await cluster.runFor(2 * everyMs + 2_000);
  expect(await cluster.hold(1, 'case 12')).toBeNull();
  // It is in the log only.
  await cluster.write(cluster.nodes[0], [1, 3]);
  await cluster.runFor(2 * everyMs + 2_000);
  expect(cluster.filesWith(1)).toHaveLength(2);

  await cluster.pass(3, 10);
  expect(cluster.filesWith(2)).toEqual([]);
  await cluster.pass(1, 12);
  expect(cluster.filesWith(3)).toEqual([]);
  const held = cluster.filesWith(1);
  expect(held.map(parseHeldTraceId)).toEqual([idOf(1), idOf(1)]);
  for (const { opened } of cluster.nodes) {
    const files = await cluster.scheduler.complete(opened.archive.loadFiles());
    expect(files.map(({ name }) => name)).toEqual(expect.arrayContaining([...held]));
    expect(opened.archive.holds).toMatchObject([{ traceId: idOf(1), ticket: 'case 12', by: 'ada' }]);
  }
  await cluster.pass(400, 11);
  expect(cluster.filesWith(1)).toEqual(held);

  expect(await cluster.release(1)).toBeNull();
  await cluster.runFor(5_000);
  expect(cluster.filesWith(1)).toEqual([]);
  expect(cluster.leader?.opened.archive.files.map(({ name }) => name)).toEqual([...cluster.place.files.keys()]);
});

test('a trace can be held for several tickets, and each hold ends alone', async () => {
  const cluster = new Held(new MemoryWorker());
  await cluster.begin();
  expect(await cluster.hold(1, 'a')).toBeNull();
  expect(await cluster.hold(1, 'a')).toBeNull();
  expect(await cluster.hold(1, 'b', cluster.leader as ClusterNode)).toBeNull();
  const { archive } = cluster.follower.opened;
  await cluster.runFor(500);
  expect(ticketsOf(archive.holds)).toEqual(['a', 'b']);
  expect(await cluster.release(1)).toContain('is held for "a" and "b"');
  expect(await cluster.release(1, 'c')).toContain('not held for that ticket, but for "a" and "b"');
  expect(await cluster.release(1, 'a')).toBeNull();
  expect(await cluster.release(1)).toBeNull();
  expect(archive.holds).toEqual([]);
  expect(await cluster.release(1)).toContain('is not held');
});

test('without an archive there is no hold, and the reason says what to do', async () => {
  const cluster = new Held(new MemoryWorker(), { archive: null });
  await cluster.begin();
  expect(await cluster.hold(1, 'a')).toContain('start all nodes with --archive');
});

test('a file that cannot be read stays until held traces can be copied out of it', async () => {
  const place = new MemoryWorker();
  const cluster = new Held(place);
  await cluster.begin();
  await cluster.write(cluster.nodes[0], [1]);
  await cluster.runFor(2 * everyMs + 2_000);
  expect(await cluster.hold(1, 'a')).toBeNull();
  const copy = place.copyTraces.bind(place);
  place.copyTraces = () => Promise.reject(new Error('the disk is broken'));
  await cluster.pass(3, 10);
  expect(cluster.filesWith(1).map(parseHeldTraceId)).toEqual([null]);
  place.copyTraces = copy;
  await cluster.pass(1, 11);
  expect(cluster.filesWith(1).map(parseHeldTraceId)).toEqual([idOf(1)]);
});

test('an operator gives up nothing of a held trace', async () => {
  const place = new MemoryWorker();
  const cluster = new Held(place);
  await cluster.begin();
  await cluster.write(cluster.nodes[0], [1]);
  await cluster.runFor(2 * everyMs + 2_000);
  expect(await cluster.hold(1, 'case 12')).toBeNull();
  place.fault = 'the bucket does not answer';
  const giveUp = async (what: 'skip' | 'stop'): Promise<string | null> => {
    const { archive } = cluster.follower.opened;
    const expected = asIndex(archive.status?.archivedTo ?? 0);
    return cluster.scheduler.complete(archive.change({ what, expected }).then(() => null, messageOf));
  };
  await cluster.write(cluster.nodes[0], [2]);
  await cluster.runFor(2 * everyMs + 2_000);
  expect(await giveUp('skip')).toBeNull();
  await cluster.write(cluster.nodes[0], [1]);
  await cluster.runFor(2 * everyMs + 2_000);
  expect(await giveUp('skip')).toContain('held for "case 12" would lose spans');
  for (const node of cluster.nodes) {
    await cluster.scheduler.complete(node.stop());
    node.archive = null;
    await cluster.start(node);
    await cluster.caughtUp();
  }
  expect(await giveUp('stop')).toContain('held for "case 12" would lose spans');
  expect(await cluster.release(1)).toBeNull();
  expect(await giveUp('stop')).toBeNull();
});

test('the journal forgets old holds, and a new node learns of all that are left', async () => {
  const cluster = new Held(new MemoryWorker());
  await cluster.begin();
  const [, , away] = cluster.nodes;
  await cluster.scheduler.complete(away.stop());
  const count = maxHoldChanges + 10;
  for (let trace = 1; trace <= count; trace += 1) expect(await cluster.hold(trace, `case ${trace}`)).toBeNull();
  for (let trace = 1; trace <= count; trace += 1) if (trace % 10 > 0) expect(await cluster.release(trace)).toBeNull();
  await cluster.start(away);
  await cluster.caughtUp();
  await cluster.runFor(1_000);
  const left = ['case 10', 'case 20', 'case 30', 'case 40', 'case 50', 'case 60', 'case 70'];
  for (const { opened, disk } of cluster.nodes) {
    await cluster.scheduler.complete(opened.archive.loadFiles());
    expect(ticketsOf(opened.archive.holds)).toEqual(left);
    // Those before the newest list of all holds are gone.
    const copies = disk
      .entries('log')
      .filter(([key]) => parseEntryKey(key) === null && key.length === journalKey(asIndex(1)).length);
    expect(copies.length).toBeLessThan(5);
  }
});
