/** Each hour of the log is in the archive once, whoever leads, and nothing expires before. */
import { expect, test } from 'vitest';
import type { Archive } from '../../src/archive/archive.ts';
import type { ArchiveStatus } from '../../src/archive/archive-status.ts';
import type { ArchiveOptions } from '../../src/archive/archiver.ts';
import { toError } from '../../src/common/errors.ts';
import { runSync } from '../../src/platform/executor.ts';
import { asIndex, type Entry } from '../../src/raft/types.ts';
import { visitBlockSpans } from '../../src/query/scan/block-spans.ts';
import { BlockReader } from '../../src/store/blocks/block-reader.ts';
import { simCodec } from '../sim/platform/codec.ts';
import { traceIdOf } from '../store/exports.ts';
import { type ClusterNode, StoreCluster, type StoreClusterOptions } from '../service/store-cluster.ts';
import { MemoryWorker } from './memory-worker.ts';
import { Visibility } from '../../src/query/visibility.ts';

const everyMs = 5_000;
/** Instead of a minute. */
const archiveAroundMs = 2_000;

class Archived extends StoreCluster {
  readonly place: MemoryWorker;

  constructor(
    place: MemoryWorker,
    options: Partial<StoreClusterOptions> = {},
    keep: ArchiveOptions['settings']['keep'] = [],
  ) {
    const archive: ArchiveOptions = { location: 'memory', settings: { everyMs, keep }, worker: place };
    super({ logVerifyBytes: 1e6, archive, ...options, tuning: { archiveAroundMs, ...options.tuning } });
    this.place = place;
  }

  /** The spans in the files, sorted, in bytes. */
  get spans(): string[] {
    const spans: string[] = [];
    for (const { payload } of [...this.place.files.values()].flat())
      runSync(
        visitBlockSpans(new BlockReader(payload, simCodec), Visibility.all, ({ bytes, fields }) =>
          spans.push(bytes.toString('hex', fields.start, fields.end)),
        ),
      );
    return spans.toSorted();
  }

  /** A few spans a second. */
  async writeFor(seconds: number, from: number): Promise<void> {
    for (let at = 0; at < seconds; at += 1) {
      const node = this.nodes.find(({ store }) => store?.ready === true);
      if (node !== undefined) await this.write(node, [from + at]);
      await this.runFor(1_000);
    }
  }
}

test('each span is in one file, though leaders die', async () => {
  const cluster = new Archived(new MemoryWorker());
  await cluster.start(...cluster.nodes);
  await cluster.caughtUp();
  for (const round of [1, 2]) {
    await cluster.writeFor(6, 100 * round);
    const { leader } = cluster;
    leader?.crash();
    await cluster.until(() => cluster.leader !== null && cluster.leader.opened.ready);
    if (leader !== null) await cluster.start(leader);
    await cluster.caughtUp();
  }
  // Nobody writes any more, and the last file ends all the same.
  await cluster.runFor(2 * everyMs);
  expect(cluster.spans).toHaveLength(12);
  expect(new Set(cluster.spans).size).toBe(12);
  const lists = await Promise.all(
    cluster.nodes.map(({ opened }) => cluster.scheduler.complete(opened.archive.loadFiles())),
  );
  expect(lists[0]?.map(({ name }) => name)).toEqual([...cluster.place.files.keys()]);
  expect(lists[1]).toEqual(lists[0]);
});

test('while the place is away, nothing expires; then the archive catches up, and a node that was down learns of all files', async () => {
  const place = new MemoryWorker();
  place.fault = 'the bucket does not answer';
  const retention = { ageMs: 6_000, bytes: null };
  const cluster = new Archived(place, { retention, tuning: { trimEveryMs: 1_000, retentionWindowBytesMin: 500 } });
  await cluster.start(...cluster.nodes);
  await cluster.caughtUp();
  const [, , away] = cluster.nodes;
  await cluster.scheduler.complete(away.stop());
  await cluster.writeFor(20, 1);
  const trimmedTo = (): number => cluster.leader?.opened.cluster.status.retention.trimmedTo ?? 0;
  expect(trimmedTo()).toBe(0);
  expect(cluster.leader?.log.filter((line) => line.startsWith('warn: the archive cannot be written'))).toHaveLength(1);

  place.fault = null;
  await cluster.runFor(40_000);
  expect(cluster.spans).toHaveLength(20);
  expect(trimmedTo()).toBeGreaterThan(15);

  await cluster.start(away);
  await cluster.caughtUp();
  const files = await cluster.scheduler.complete(away.opened.archive.loadFiles());
  expect(files.map(({ name }) => name)).toEqual([...place.files.keys()]);
});

test('a cluster of which one member cannot read archive entries expires as before, and archives nothing', async () => {
  const cluster = new Archived(new MemoryWorker());
  for (const node of cluster.nodes) node.formats = { oldest: 1, newest: 3 };
  await cluster.start(...cluster.nodes);
  await cluster.caughtUp();
  await cluster.writeFor(8, 1);
  expect(cluster.place.files.size).toBe(0);
  expect(cluster.unreadable).toEqual([]);
});

test('a file is deleted once its traces were kept for long enough, and not before', async () => {
  const cluster = new Archived(new MemoryWorker(), {}, [{ service: '*', days: 2 }]);
  await cluster.start(...cluster.nodes);
  await cluster.caughtUp();
  await cluster.writeFor(2, 1);
  await cluster.runFor(2 * everyMs);
  const kept = cluster.place.files.size;
  expect(kept).toBeGreaterThan(0);
  // A new leader looks at once.
  const lead = async (days: number): Promise<void> => {
    for (const { skew } of cluster.nodes) skew.offsetMs = days * 86_400_000;
    const { leader } = cluster;
    leader?.crash();
    await cluster.until(() => cluster.leader !== null && cluster.leader.opened.ready);
    if (leader !== null) await cluster.start(leader);
    await cluster.runFor(5_000);
  };
  const old = [...cluster.place.files.keys()];
  await lead(1);
  expect(cluster.place.files.size).toBe(kept);
  // New files confirm the time, and only old ones go.
  for (const { skew } of cluster.nodes) skew.offsetMs = 3 * 86_400_000;
  await cluster.writeFor(2, 10);
  await cluster.runFor(2 * everyMs);
  await lead(3);
  const files = [...cluster.place.files.keys()];
  expect(files).not.toEqual([]);
  expect(files.filter((name) => old.includes(name))).toEqual([]);
  const { leader } = cluster;
  if (leader !== null)
    expect((await cluster.scheduler.complete(leader.opened.archive.loadFiles())).map(({ name }) => name)).toEqual(
      files,
    );
});

test('a leader whose clock is wrong deletes no file, though a voter is down', async () => {
  const cluster = new Archived(new MemoryWorker(), {}, [{ service: '*', days: 400 }]);
  await cluster.start(...cluster.nodes);
  await cluster.caughtUp();
  await cluster.writeFor(2, 1);
  await cluster.runFor(2 * everyMs);
  const kept = [...cluster.place.files.keys()];
  expect(kept).not.toEqual([]);
  const [wrong, away] = cluster.nodes.filter((node) => node !== cluster.leader) as [ClusterNode, ClusterNode];
  await cluster.scheduler.complete(away.stop());
  // Nobody knows its clock any more.
  await cluster.runFor(61_000);
  wrong.skew.offsetMs = 500 * 86_400_000;
  await cluster.scheduler.complete(wrong.opened.cluster.transferLeadership(wrong.id));
  await cluster.runFor(5_000);
  expect(cluster.leader).toBe(wrong);
  expect([...cluster.place.files.keys()]).toEqual(kept);
});

test('a range that was given up leaves no file in the place, though uploads end late and leaders change', async () => {
  const place = new MemoryWorker();
  const cluster = new Archived(place);
  await cluster.start(...cluster.nodes);
  await cluster.caughtUp();
  await cluster.writeFor(2, 1);
  await cluster.runFor(2 * everyMs);
  const [before] = place.files.keys();
  expect(before).toBeDefined();

  const write = place.write.bind(place);
  place.write = async (task) => {
    await write(task);
    throw new Error('the bucket is full');
  };
  await cluster.writeFor(2, 10);
  await cluster.runFor(2 * everyMs);
  const left = [...place.files].filter(([name]) => name !== before);
  expect(left).toHaveLength(1);
  const expected = asIndex(cluster.leader?.opened.archive.status?.archivedTo ?? 0);
  await cluster.scheduler.complete(cluster.nodes[0].opened.archive.change({ what: 'skip', expected }));
  place.write = write;
  await cluster.runFor(2_000);
  expect([...place.files.keys()]).toEqual([before]);

  // A writer that was paused ends its upload.
  for (const [name, entries] of left) place.files.set(name, entries);
  const { leader } = cluster;
  leader?.crash();
  await cluster.until(() => cluster.leader !== null && cluster.leader.opened.ready);
  await cluster.runFor(2_000);
  expect([...place.files.keys()]).toEqual([before]);

  for (const [name, entries] of left) place.files.set(name, entries);
  await cluster.writeFor(2, 20);
  await cluster.runFor(2 * everyMs);
  const files = cluster.leader?.opened.archive.files ?? [];
  expect(files).toHaveLength(2);
  expect([...place.files.keys()].toSorted()).toEqual(files.map(({ name }) => name));
});

test('with rules, a writer also sees the spans just before and after its file, though the log expires early', async () => {
  const cluster = new Archived(
    new MemoryWorker(),
    { retention: { ageMs: 1_000, bytes: null }, tuning: { trimEveryMs: 500, retentionWindowBytesMin: 500 } },
    [{ service: '*', days: 2 }],
  );
  await cluster.start(...cluster.nodes);
  await cluster.caughtUp();
  await cluster.writeFor(22, 1);
  // Nobody writes any more, and the last file is written all the same.
  await cluster.runFor(3 * everyMs);
  expect(cluster.spans).toHaveLength(22);
  expect(cluster.leader?.opened.cluster.status.retention.trimmedTo).toBeGreaterThan(10);
  const { files, beside } = cluster.place;
  const all = [...files.values()].flat();
  expect(files.size).toBeGreaterThan(3);
  for (const [name, own] of files) {
    const [first, last] = [all.indexOf(own[0] as Entry), all.indexOf(own.at(-1) as Entry)];
    const before = all.slice(0, first).filter(({ timeMs }) => timeMs > (all[first - 1]?.timeMs ?? 0) - archiveAroundMs);
    const after = all.slice(last + 1).filter(({ timeMs }) => timeMs < (all[last + 1]?.timeMs ?? 0) + archiveAroundMs);
    expect(beside.get(name)?.map(({ index }) => index)).toEqual([...before, ...after].map(({ index }) => index));
  }
});

test('without --archive, a leader says that nothing expires, until the archive is stopped', async () => {
  const place = new MemoryWorker();
  const cluster = new Archived(place, {
    retention: { ageMs: 6_000, bytes: null },
    tuning: { trimEveryMs: 1_000, retentionWindowBytesMin: 500 },
  });
  await cluster.start(...cluster.nodes);
  await cluster.caughtUp();
  await cluster.writeFor(2, 1);
  for (const node of cluster.nodes) {
    await cluster.scheduler.complete(node.stop());
    node.archive = null;
    await cluster.start(node);
    await cluster.caughtUp();
  }
  await cluster.writeFor(20, 10);
  const status = (): ArchiveStatus | null => cluster.leader?.opened.archive.status ?? null;
  expect(status()).toMatchObject({ place: null, holdsBack: true });
  expect(status()?.alarm).toContain('`quorate archive stop`');
  expect(status()?.lagMs).toBeGreaterThan(5_000);
  const warnings = cluster.leader?.log.filter((line) => line.startsWith('warn: the leader runs without --archive'));
  expect(warnings).toHaveLength(1);
  const trimmedTo = (): number => cluster.leader?.opened.cluster.status.retention.trimmedTo ?? 0;
  const before = trimmedTo();

  const [follower] = cluster.nodes.filter((node) => node !== cluster.leader) as [ClusterNode];
  const expected = asIndex(status()?.archivedTo ?? 0);
  await cluster.scheduler.complete(follower.opened.archive.change({ what: 'stop', expected }));
  await cluster.runFor(20_000);
  expect(status()).toMatchObject({ holdsBack: false, alarm: null, lagMs: 0 });
  expect(trimmedTo()).toBeGreaterThan(before);
});

test('an archive that is behind says how much it can take, and when the disk will be full', async () => {
  const place = new MemoryWorker();
  const cluster = new Archived(place, {
    retention: { ageMs: 6_000, bytes: null },
    tuning: { trimEveryMs: 1_000, retentionWindowBytesMin: 500 },
  });
  place.delay = () => new Promise((resolve) => void cluster.scheduler.after(1_000, resolve));
  await cluster.start(...cluster.nodes);
  await cluster.caughtUp();
  await cluster.writeFor(2, 1);
  await cluster.runFor(2 * everyMs);
  const status = (): ArchiveStatus | null => cluster.leader?.opened.archive.status ?? null;
  expect(status()?.alarm).toBeNull();
  // At least one span in a second.
  expect(status()?.spansPerHour).toBeGreaterThan(2_000);

  place.fault = 'the bucket does not answer';
  await cluster.writeFor(10, 10);
  for (const { skew } of cluster.nodes) skew.offsetMs = 1_200_000;
  await cluster.runFor(5_000);
  expect(status()?.alarm).toMatch(
    /^the archive is 2\d min(?: \d+ s)? behind: the bucket does not answer\. .* and the disk of the leader will be full in about \d+ /,
  );
  expect(cluster.leader?.log.filter((line) => line.startsWith('warn: the archive is 2'))).toHaveLength(1);
});

test('followers write the next files, and one that is late, or writes something else, does no harm', async () => {
  const place = new MemoryWorker();
  const cluster = new Archived(place);
  place.delay = () => new Promise((resolve) => void cluster.scheduler.after(1_000, resolve));
  const wrote: string[] = [];
  const workers = new Map<string, Pick<MemoryWorker, 'write'>>();
  for (const { id } of cluster.nodes) workers.set(id, place);
  for (const node of cluster.nodes) {
    const write: MemoryWorker['write'] = async (task) => {
      const files = (await workers.get(node.id)?.write(task)) ?? [];
      wrote.push(node.id);
      return files;
    };
    const worker = Object.assign(Object.create(place) as MemoryWorker, { write });
    node.archive = { location: 'memory', settings: { everyMs, keep: [] }, worker };
  }
  await cluster.start(...cluster.nodes);
  await cluster.caughtUp();
  await cluster.writeFor(2, 1);
  await cluster.runFor(2 * everyMs);
  const fallBehind = async (from: number): Promise<void> => {
    place.fault = 'the bucket does not answer';
    await cluster.writeFor(25, from);
    place.fault = null;
    wrote.length = 0;
  };

  await fallBehind(100);
  await cluster.runFor(60_000);
  expect(new Set(wrote).size).toBe(3);
  expect(cluster.spans).toHaveLength(27);

  const [slow, other] = cluster.nodes.filter((node) => node !== cluster.leader) as [ClusterNode, ClusterNode];
  const refused: string[] = [];
  workers.set(slow.id, {
    write: async (task) => {
      await new Promise<void>((resolve) => void cluster.scheduler.after(40_000, resolve));
      return place.write(task).catch((error: unknown) => {
        refused.push(toError(error).message);
        throw error;
      });
    },
  });
  workers.set(other.id, new MemoryWorker());
  await fallBehind(200);
  await cluster.runFor(90_000);
  expect(wrote).toContain(other.id);
  expect(wrote).not.toContain(slow.id);
  expect(refused).toEqual([expect.stringContaining('another node has archived the entries from')]);
  expect(cluster.spans).toHaveLength(52);

  workers.set(other.id, {
    write: async (task) => (await place.write(task)).map((file) => ({ ...file, sha256: 'of other bytes' })),
  });
  await fallBehind(300);
  await cluster.runFor(90_000);
  expect(wrote).toContain(other.id);
  expect(cluster.spans).toHaveLength(77);
  expect(new Set(cluster.spans).size).toBe(77);
  const files = cluster.leader?.opened.archive.files ?? [];
  expect(files.map(({ name }) => name)).toEqual([...place.files.keys()].toSorted());
  expect(await place.hasFiles(files)).toBe(true);
});

test('a deleted trace vanishes from all files, also from one that a dead leader brings late', async () => {
  const place = new MemoryWorker();
  const cluster = new Archived(place, { tuning: { archiveSweepAfterMs: 20_000 } });
  await cluster.start(...cluster.nodes);
  await cluster.caughtUp();
  await cluster.writeFor(12, 1);
  const before = new Map(place.files);
  expect(before.size).toBeGreaterThan(1);
  const [node] = cluster.nodes;
  const erase = async (...traces: readonly number[]): Promise<void> => {
    const traceIds = Buffer.concat(traces.map((trace) => traceIdOf(trace)));
    const order = { traceIds, spans: traces.length, ticket: null, by: null };
    await cluster.scheduler.complete(node.opened.deletions.deleteTraces(order));
  };
  const cleaned = (): ReturnType<Archive['getPurgeProgress']> =>
    node.opened.archive.getPurgeProgress(node.opened.deletions.all.at(-1)?.index ?? asIndex(0));

  await erase(2);
  await cluster.until(() => cleaned()?.sinceMs != null);
  expect(cleaned()).toMatchObject({ files: 1, left: 0, failure: null });
  const names = [...before.keys()].filter((name) => !place.files.has(name));
  expect(names).toHaveLength(1);
  await cluster.runFor(3 * everyMs);
  // The trace was not archived yet when it was deleted, or it was: it is nowhere.
  expect(cluster.spans).toHaveLength(11);
  const lists = await cluster.scheduler.complete(node.opened.archive.loadFiles());
  expect(lists.map(({ name }) => name).toSorted()).toEqual([...place.files.keys()].toSorted());

  // An upload that was paused ends after the deletion.
  for (const name of names) place.files.set(name, before.get(name) ?? []);
  await cluster.runFor(25_000);
  expect(cluster.spans).toHaveLength(11);

  // While the place is away, the deletion says why it is not done.
  place.fault = 'the bucket does not answer';
  await erase(3, 4);
  await cluster.until(
    () =>
      cluster.leader?.opened.archive.getPurgeProgress(node.opened.deletions.all[1]?.index ?? asIndex(0))?.failure !=
      null,
  );
  place.fault = null;
  await cluster.until(() => cleaned()?.sinceMs != null);
  expect(cluster.spans).toHaveLength(9);
});
