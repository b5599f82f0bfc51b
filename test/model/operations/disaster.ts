/** Backup, restore and recovery. Deletions, holds and the archive must survive them. */
import { cpSync, mkdtempSync } from 'node:fs';
import { join } from 'node:path';
import type { LocalNode } from '../../../src/cli/dev/local-node.ts';
import { parseTraceKey } from '../../support/trace-keys.ts';
import { checkDirectory, compareReads, listHolds, waitForGateway, waitForReplication } from '../checks.ts';
import { check, checkStatus, checkSuccess, type Context, waitUntil } from '../context.ts';
import { type Cell, isRunning } from '../deployment.ts';
import { drawSpan, formatTrace } from '../workload.ts';
import { drawNewTrace, holdsPath, send, skipTime, waitForArchivingAndExpiry } from './traces.ts';

const createDirectory = ({ deployment }: Context, prefix: string): string =>
  mkdtempSync(join(deployment.directory, `${prefix}-`));

/**
 * Backs up every cell. Deleted traces must be purged from each backup, even from one that cannot be continued because
 * the entries that follow it have expired (a gap).
 */
export async function backUp(context: Context): Promise<void> {
  const { backup, deployment, model } = context;
  await waitForReplication(context);
  const directories: string[] = [];
  for (const [index, cell] of deployment.cells.entries()) {
    let directory = backup?.directories[index] ?? createDirectory(context, 'backup');
    let result = await deployment.run('backup', '--url', deployment.getCellUrl(cell), '--to', directory);
    const mayHaveGap = backup !== null && model.hour - backup.snapshot.hour > context.configuration.retentionHours;
    if (result.code !== 0 && mayHaveGap) {
      context.cover('backup has a gap');
      await checkDirectory(context, directory);
      directory = createDirectory(context, 'backup');
      result = await deployment.run('backup', '--url', deployment.getCellUrl(cell), '--to', directory);
    }
    checkSuccess(result, 'backup');
    await checkDirectory(context, directory);
    directories.push(directory);
  }
  context.backup = { directories, snapshot: model.snapshot() };
  context.backedUpSpans = context.backedUpSpans.union(context.backup.snapshot.spans);
}

/** Checks that the required holds are in force in the cell, and returns all of the cell's holds. */
async function checkHoldsKept(context: Context, cell: Cell, required: ReadonlySet<string>): Promise<Set<string>> {
  if (!context.configuration.hasArchive) return new Set();
  const holds = await listHolds(context, cell);
  check(holds !== null, `cell ${cell.name} cannot list its holds`);
  const lost = [...required].filter((trace) => !holds.has(trace));
  check(lost.length === 0, `cell ${cell.name} has lost the holds on ${lost.map(formatTrace).join(' ')}`);
  if (required.size > 0) context.cover('holds survive a disaster');
  return holds;
}

/**
 * Waits until the archive records the given holds and deletions. A take-over is documented to miss changes from the
 * last few seconds, so the test must not destroy the cluster any earlier.
 */
async function waitForPublishedState(
  context: Context,
  { archive, name }: Cell,
  { holds, deletions }: { holds: ReadonlySet<string>; deletions: ReadonlySet<string> },
): Promise<void> {
  await waitUntil(context, async () => {
    const isCurrent =
      holds.isSubsetOf(archive.filterPublished('holds', holds)) &&
      deletions.isSubsetOf(archive.filterPublished('deletions', deletions));
    return isCurrent ? null : `cell ${name} has not recorded its holds and deletions in the archive`;
  });
}

/**
 * Replaces the cluster of a cell with a single node, and takes over the archive. The archive must not change before the
 * take-over.
 */
async function restartAsSingleNode(
  context: Context,
  cell: Cell,
  { node, data, beforeTakeover }: { node: LocalNode; data: string; beforeTakeover: () => Promise<unknown> },
): Promise<void> {
  const { configuration, deployment } = context;
  const listing = cell.archive.snapshotListing();
  await deployment.replaceWithSingleNode(cell, node, data);
  if (!configuration.hasArchive) return;
  await beforeTakeover();
  check(cell.archive.snapshotListing() === listing, `cell ${cell.name} changed the archive before it took it over`);
  await cell.archive.markInherited();
  const result = await deployment.run('archive', 'take-over', '--yes', '--url', deployment.getCellUrl(cell));
  checkSuccess(result, 'archive take-over');
}

/** Simulates the loss of every disk, and restores the last backup of each cell. */
export async function restore(context: Context): Promise<void> {
  const { backup, configuration, deployment, model, random } = context;
  check(backup !== null, 'there is no backup');
  const { directories, snapshot } = backup;
  context.describe(`the backup of hour ${snapshot.hour}`);
  const laterHolds = model.holds.difference(snapshot.holds);
  const laterDeletions = model.deleted.difference(snapshot.deleted);
  // Later deletions come either from a list that the operator has exported, or from the archive.
  const usesList = laterDeletions.size > 0 && (!configuration.hasArchive || random.below(2) === 0);
  if (laterHolds.size > 0) context.cover('restore with later holds');
  if (laterDeletions.size > 0) context.cover(`restore with later deletions in ${usesList ? 'a list' : 'the archive'}`);
  if (model.hour > snapshot.hour) context.cover('restore of a backup from an earlier hour');
  await waitForReplication(context);
  const holds = new Set<string>();
  for (const [index, cell] of deployment.cells.entries()) {
    const data = createDirectory(context, 'restored');
    const list = `${data}.deletions`;
    await waitForPublishedState(context, cell, { holds: laterHolds, deletions: usesList ? new Set() : laterDeletions });
    if (usesList)
      checkSuccess(
        await deployment.run('deletions', '--export', list, '--url', deployment.getCellUrl(cell)),
        'deletions',
      );
    await Promise.all(cell.nodes.map((node) => node.kill()));
    const [node] = cell.nodes;
    check(node !== undefined, 'a cell has a node');
    const args = ['--from', directories[index] ?? '', '--data', data, '--id', node.id];
    checkSuccess(await deployment.run('restore', ...args, ...(usesList ? ['--deletions', list] : [])), 'restore');
    const required = snapshot.holds.intersection(model.holds);
    await restartAsSingleNode(context, cell, {
      node,
      data,
      beforeTakeover: () => checkHoldsKept(context, cell, required),
    });
    for (const trace of await checkHoldsKept(context, cell, model.holds)) holds.add(trace);
  }
  model.restore(snapshot, holds);
  await waitForGateway(context);
  await waitForArchivingAndExpiry(context);
}

/**
 * Simulates the loss of two of three disks, and recovers from the third. That disk holds the whole log, so no data may
 * be lost.
 */
export async function recover(context: Context): Promise<void> {
  const { deployment, model, random } = context;
  const cell = random.pick(deployment.cells.filter(({ nodes }) => nodes.length > 1));
  const survivor = random.pick(cell.nodes.filter(isRunning));
  context.describe(`from ${survivor.id}`);
  await waitForReplication(context);
  await Promise.all(cell.nodes.map((node) => node.kill()));
  const cluster = cell.nodes.map(({ id, peer }) => `${id}=${peer}`).join(',');
  checkSuccess(await deployment.run('recover', '--data', survivor.data, '--cluster', cluster, '--yes'), 'recover');
  const beforeTakeover = async (): Promise<void> => {
    await checkHoldsKept(context, cell, model.holds);
    await waitUntil(context, () => compareReads(context));
  };
  await restartAsSingleNode(context, cell, { node: survivor, data: survivor.data, beforeTakeover });
}

/**
 * Restarts a single node from a copy of its disk that predates a held, archived trace. The copy must not change the
 * archive until it has been recovered and has taken the archive over.
 */
export async function restoreSnapshot(context: Context): Promise<void> {
  const { deployment, model, random } = context;
  const [cell, node] = [random.pick(deployment.cells), random.pick(deployment.nodes)];
  const [data, snapshot] = [createDirectory(context, 'snapshot'), model.snapshot()];
  await waitForReplication(context);
  await node.kill();
  cpSync(node.data, data, { recursive: true });
  await deployment.launch([node]);

  const trace = drawNewTrace(context);
  const { tenant, traceId } = parseTraceKey(trace);
  context.describe(`from before ${formatTrace(trace)}`);
  await send(context, [drawSpan(random, trace)], deployment.url);
  await skipTime(context, 1);
  await waitForArchivingAndExpiry(context);
  checkStatus(await deployment.request(holdsPath, { body: { traceId, ticket: 'case 1' }, tenant }), 200, 'hold');
  model.hold(trace);
  await waitForPublishedState(context, cell, { holds: model.holds, deletions: model.deleted });
  await node.kill();

  await deployment.replaceWithSingleNode(cell, node, data);
  await waitUntil(context, async () => {
    const { text } = await deployment.request('/api/v1/cluster');
    check(
      cell.archive.filterPublished('holds', model.holds).has(trace),
      'the snapshot removed a hold from the archive',
    );
    // While the node replays its log, `awaitsTakeOver` alone can stem from an earlier recovery.
    return text.includes('"awaitsTakeOver":true') && text.includes('an old snapshot')
      ? null
      : 'the snapshot still owns the archive';
  });
  await Promise.all(cell.nodes.map((copy) => copy.kill()));
  checkSuccess(
    await deployment.run('recover', '--data', data, '--cluster', `${node.id}=${node.peer}`, '--yes'),
    'recover',
  );
  await restartAsSingleNode(context, cell, {
    node,
    data,
    beforeTakeover: () => checkHoldsKept(context, cell, snapshot.holds),
  });
  model.restore(snapshot, await checkHoldsKept(context, cell, model.holds));
  await waitForArchivingAndExpiry(context);
}
