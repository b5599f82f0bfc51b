/**
 * Runs a cluster of local processes until Ctrl-C, for `quorate dev` and cluster/bootstrap. When it is started again on the
 * same data, the cluster resumes with its current members (local-members.ts).
 */
import { setTimeout as delay } from 'node:timers/promises';
import { createLinePrettifier } from '../src/cli/log.ts';
import { CommandError } from '../src/cli/command.ts';
import { shouldUseColor } from '../src/cli/output/terminal-text.ts';
import { waitForSignal } from '../src/cli/shutdown.ts';
import { manualPage } from '../src/common/program-files.ts';
import { DiskError } from '../src/platform/disk-error.ts';
import { firstIds, LocalCluster, type LocalClusterOptions, portsAbove } from './local-cluster.ts';
import { isPortTaken } from './local-ports.ts';
import { type LocalMembers, membersIn, readLocalData } from './local-members.ts';
import type { LocalNode } from './local-node.ts';
import { adviceFor, killingLeader, nodeTable } from './start-advice.ts';

const reviveSeconds = 10;

const colour = shouldUseColor(process.stdout);
const pretty = createLinePrettifier(colour);

/** Prints `n1 | line`. Each node has its own colour. */
export function printLine(id: string, line: string): void {
  const hue = 31 + ((Number(id.slice(1)) || 0) % 6);
  process.stdout.write(`${colour ? `\u001B[${hue}m${id} |\u001B[0m` : `${id} |`} ${pretty(line)}\n`);
}

function reportDeath(node: LocalNode, end: string): void {
  const lines = node.lastLines.slice(-5).map((line) => `  ${pretty(line)}\n`);
  const last = lines.length === 0 ? '' : ` Its last lines:\n${lines.join('')}`.trimEnd();
  process.stdout.write(`${node.id} stopped by itself (${end}). The other nodes go on.${last}\n`);
}

/** Settings that differ between nodes. The cluster sets them, and ignores them in the environment. */
const ownSettings = ['ID', 'DATA', 'CLUSTER', 'JOIN', 'HTTP', 'GRPC', 'PEER'].map((name) => `QUORATE_${name}`);

/** The settings for all nodes, from the environment of this process. */
export function settingsForAll(): Record<string, string> {
  const given = Object.entries(process.env).filter(
    (entry): entry is [string, string] => entry[0].startsWith('QUORATE_') && entry[1] !== undefined,
  );
  // The messages of a normal start would hide the addresses. QUORATE_LOG_LEVEL=info shows them.
  return { QUORATE_LOG_LEVEL: 'warn', ...Object.fromEntries(given.filter(([name]) => !ownSettings.includes(name))) };
}

/** The nodes of the cluster in `data`, or of a new one. Throws CommandError, also when one of their ports is taken. */
export async function findNodes(
  data: string,
  size: number | null,
  basePort: number,
): Promise<Pick<Run, 'data' | 'ids' | 'members' | 'basePort'>> {
  const members = await membersOf(data, size);
  const ids = members?.ids ?? firstIds(size ?? 3);
  for (const [index, ports] of portsAbove(basePort, ids).entries()) {
    for (const [purpose, port] of Object.entries<number>({ ...ports })) {
      if (!(await isPortTaken(port))) continue;
      throw new CommandError(
        `Port ${port} (${purpose} of ${ids[index]}) is in use by another program. Stop that program, or choose another --base-port.`,
      );
    }
  }
  return { data, ids, members, basePort };
}

/** The members of the cluster in `data`; null when there is none yet. */
export async function membersOf(data: string, size: number | null): Promise<LocalMembers | null> {
  const found = await readLocalData(data).catch((error: unknown) => {
    if (!(error instanceof DiskError && error.code === 'locked')) throw error;
    throw new CommandError(
      `A node is running on the data in ${data}. Press Ctrl-C where that cluster runs, or choose another --data and --base-port.`,
    );
  });
  const members = membersIn(found);
  if (members === null) return null;
  const { ids, kept } = members;
  if (size !== null && size !== ids.length)
    throw new CommandError(
      `${data} holds a cluster of ${ids.length} (${ids.join(', ')}). Leave out --nodes to start it, or choose another --data. ${manualPage('members')} explains how to add and remove nodes.`,
    );
  if (kept.length > 0) return members;
  throw new CommandError(
    `${data} holds no data of the members of its cluster (${ids.join(', ')}). Put their directories back, or choose another --data.`,
  );
}

/** Resolves at the first Ctrl-C, SIGTERM or SIGHUP. A second signal calls `abandonAll`, and ends the process. */
export async function askedToStop(abandonAll: () => void): Promise<'asked'> {
  await waitForSignal(abandonAll);
  process.stdout.write('All nodes are stopping. Press Ctrl-C again to end them at once.\n');
  return 'asked';
}

/** Reports when a node that started without its data has it back from the other nodes. This may take long. */
async function tellWhenBack(node: LocalNode): Promise<void> {
  process.stdout.write(`The data of ${node.id} is missing. ${node.id} gets it back from the other nodes.\n`);
  try {
    await node.waitUntilReady(Infinity);
    process.stdout.write(`${node.id} has its data back.\n`);
  } catch {
    // The node ended before it was ready. `onDeath` reports that.
  }
}

/** Starts a node again that was killed, so that people can kill the next one. */
async function revive(node: LocalNode, cluster: LocalCluster, isOver: () => boolean): Promise<void> {
  process.stdout.write(`${node.id} starts again in ${reviveSeconds} s.\n`);
  await delay(reviveSeconds * 1_000);
  if (isOver()) return;
  try {
    await node.start();
  } catch {
    // The node ended again, or everything is being stopped.
    return;
  }
  const killing = await killingLeader(cluster);
  process.stdout.write(`${node.id} is back.${killing === null ? '' : ` The leader now:  ${killing}`}\n`);
}

export interface Run extends Pick<LocalClusterOptions, 'environment' | 'listenHost'> {
  readonly data: string;
  readonly ids: readonly string[];
  /** What `membersOf` found in `data`. */
  readonly members: LocalMembers | null;
  readonly basePort: number;
  /** What people want to know once the nodes serve. */
  readonly describe: (cluster: LocalCluster) => Promise<string>;
  /** Whether a node that was killed starts again. */
  readonly revives?: boolean;
  /** Runs beside the nodes once they serve. */
  readonly beside?: (cluster: LocalCluster) => void;
}

/** Starts the nodes, runs them until Ctrl-C, stops them, and ends the process. Rejects if one does not start. */
export async function runNodes(run: Run): Promise<never> {
  const { data, ids, members, basePort, environment = {}, listenHost } = run;
  let [serving, isStopping] = [false, false];
  const cluster = await LocalCluster.prepare({
    data,
    nodes: ids,
    basePort,
    environment,
    ...(listenHost === undefined ? {} : { listenHost }),
    onLine: (id, line) => {
      // While all nodes stop, each one misses the others, and warns of it.
      if (!isStopping || !/"level":[1-4]0\b/.test(line)) printLine(id, line);
    },
    onDeath: (node, end) => {
      if (!serving) return;
      reportDeath(node, end);
      if (cluster.nodes.every((other) => other.process === null)) {
        process.stderr.write('All nodes have stopped. Run this command again to start them with the same data.\n');
        process.exit(1);
      }
      // A node that ended with an exit code has said why, and would do it again.
      if (run.revives === true && end.startsWith('SIG')) void revive(node, cluster, () => !serving);
    },
  });
  // A closed terminal takes no more lines, and the nodes must be stopped all the same.
  process.stdout.on('error', () => undefined);
  const asked = askedToStop(() => {
    for (const node of cluster.nodes) node.abandon();
  }).finally(() => (isStopping = true));
  const withData = cluster.nodes.filter(({ id }) => members?.kept.includes(id) ?? true);
  const canServe = members?.hasMajority ?? true;
  const started = canServe ? cluster.nodes : withData;
  try {
    for (const node of started) node.spawn();
    const ready = canServe ? Promise.all(withData.map((node) => node.waitUntilReady())) : Promise.resolve();
    const outcome = await Promise.race([ready.then(() => 'serving' as const), asked]);
    if (outcome === 'serving') {
      serving = true;
      const text =
        members === null || canServe
          ? await run.describe(cluster)
          : `${nodeTable(started)}\n\n${adviceFor(members, cluster)}`;
      process.stdout.write(`\n${text}\n\n`);
      for (const node of started) if (!withData.includes(node)) void tellWhenBack(node);
      if (canServe) run.beside?.(cluster);
      await asked;
      serving = false;
    }
  } finally {
    await cluster.stop();
  }
  process.stdout.write('All nodes have stopped.\n');
  process.exit(0);
}
