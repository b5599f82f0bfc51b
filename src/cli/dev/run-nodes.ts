/**
 * Runs a cluster of local processes until Ctrl-C, for `quorate dev` and cluster/bootstrap. When restarted on the same
 * data, the cluster resumes with its current members (local-members.ts).
 */
import { setTimeout as delay } from 'node:timers/promises';
import { createLinePrettifier } from '../log.ts';
import { CommandError } from '../command.ts';
import { createColorizer, shouldUseColor } from '../output/terminal-text.ts';
import { waitForSignal } from '../shutdown.ts';
import { getManualPagePath } from '../../common/program-files.ts';
import { DiskError } from '../../platform/disk-error.ts';
import { createNodeIds, LocalCluster, type LocalClusterOptions, assignPorts } from './local-cluster.ts';
import { isPortTaken } from './local-ports.ts';
import { type LocalMembers, deriveMembers, readDataDirectories } from './local-members.ts';
import type { LocalNode } from './local-node.ts';
import { formatLostQuorumInstructions, getKillLeaderCommand, formatNodeTable } from './startup-messages.ts';

const restartDelaySeconds = 10;

const useColor = shouldUseColor(process.stdout);
const colorize = createColorizer(useColor);
const nodeColors = ['red', 'green', 'yellow', 'blue', 'magenta', 'cyan'] as const;
const prettify = createLinePrettifier(useColor);

/** Prints `n1 | line`, in a different color for each node. */
export function printLine(id: string, line: string): void {
  // Nodes log audit records at every level, and the web UI's requests would flood the terminal with them.
  if (process.env['QUORATE_LOG_LEVEL'] === undefined && line.includes('"audit":')) return;
  const color = nodeColors[Number(id.slice(1)) % nodeColors.length] ?? 'red';
  process.stdout.write(`${colorize(color, `${id} |`)} ${prettify(line)}\n`);
}

function reportUnexpectedExit(node: LocalNode, exitStatus: string): void {
  const lines = node.lastLines.slice(-5).map((line) => `  ${prettify(line)}\n`);
  const lastLinesText = lines.length === 0 ? '' : ` Last log lines:\n${lines.join('')}`.trimEnd();
  process.stdout.write(
    `${node.id} exited unexpectedly (${exitStatus}). Other nodes are left running.${lastLinesText}\n`,
  );
}

/** Settings that differ between nodes. The cluster sets them, so they are not inherited from the environment. */
const perNodeVariables = ['ID', 'DATA', 'CLUSTER', 'JOIN', 'HTTP', 'GRPC', 'PEER'].map((name) => `QUORATE_${name}`);

/** Returns the settings that apply to all nodes, from the environment of this process. */
export function readSharedSettings(): Record<string, string> {
  const variables = Object.entries(process.env).filter(
    (entry): entry is [string, string] => entry[0].startsWith('QUORATE_') && entry[1] !== undefined,
  );
  // Routine startup messages would bury the table of addresses. QUORATE_LOG_LEVEL=info shows them.
  return {
    QUORATE_LOG_LEVEL: 'warn',
    ...Object.fromEntries(variables.filter(([name]) => !perNodeVariables.includes(name))),
  };
}

/**
 * Returns the nodes of the cluster in `data`, or those of a new cluster. Throws CommandError, including when one of
 * their ports is in use.
 */
export async function resolveClusterLayout(
  data: string,
  nodeCount: number | null,
  basePort: number,
): Promise<Pick<RunNodesOptions, 'data' | 'ids' | 'members' | 'basePort'>> {
  const members = await readMembers(data, nodeCount);
  const ids = members?.ids ?? createNodeIds(nodeCount ?? 3);
  for (const [index, ports] of assignPorts(basePort, ids).entries()) {
    for (const [purpose, port] of Object.entries<number>({ ...ports })) {
      if (!(await isPortTaken(port))) continue;
      throw new CommandError(
        `Port ${port} (${ids[index]} ${purpose}) is in use by another program. Stop that program, or choose another --base-port.`,
      );
    }
  }
  return { data, ids, members, basePort };
}

/** Returns the members of the cluster in `dataDir`, or null if there is none yet. */
export async function readMembers(dataDir: string, nodeCount: number | null): Promise<LocalMembers | null> {
  const directories = await readDataDirectories(dataDir).catch((error: unknown) => {
    if (!(error instanceof DiskError && error.code === 'locked')) throw error;
    throw new CommandError(
      `${dataDir} is in use by a running node. Stop that cluster first, or choose another --data and --base-port.`,
    );
  });
  const members = deriveMembers(directories);
  if (members === null) return null;
  const { ids, idsWithData } = members;
  if (nodeCount !== null && nodeCount !== ids.length)
    throw new CommandError(
      `${dataDir} already contains a ${ids.length}-node cluster (${ids.join(', ')}). Omit --nodes to start it, or choose another --data. ${getManualPagePath('members')} explains how to add and remove nodes.`,
    );
  if (idsWithData.length > 0) return members;
  throw new CommandError(
    `${dataDir} contains no data for any cluster member (${ids.join(', ')}). Restore their directories, or choose another --data.`,
  );
}

/** Resolves at the first Ctrl-C, SIGTERM or SIGHUP. A second signal calls `killAll`, and exits the process. */
export async function waitForStopRequest(killAll: () => void): Promise<'stop-requested'> {
  await waitForSignal(killAll);
  process.stdout.write('Stopping all nodes. Press Ctrl-C again to kill them immediately.\n');
  return 'stop-requested';
}

/**
 * Reports when a node that started without its data has recovered it from the other nodes, which may take a long time.
 */
async function reportWhenRecovered(node: LocalNode): Promise<void> {
  process.stdout.write(`${node.id} has no data and is recovering it from the other nodes.\n`);
  try {
    await node.waitUntilReady(Infinity);
    process.stdout.write(`${node.id} has recovered its data.\n`);
  } catch {
    // The node exited before it was ready, which `onUnexpectedExit` reports.
  }
}

/** Restarts a killed node, so that the user can safely kill the next one. */
async function restartKilledNode(node: LocalNode, cluster: LocalCluster, isShuttingDown: () => boolean): Promise<void> {
  process.stdout.write(`Restarting ${node.id} in ${restartDelaySeconds}s.\n`);
  await delay(restartDelaySeconds * 1_000);
  if (isShuttingDown()) return;
  try {
    await node.start();
  } catch {
    // The node exited again, or the cluster is shutting down.
    return;
  }
  const killCommand = await getKillLeaderCommand(cluster);
  process.stdout.write(
    `${node.id} is back.${killCommand === null ? '' : ` To kill the current leader:  ${killCommand}`}\n`,
  );
}

export interface RunNodesOptions extends Pick<LocalClusterOptions, 'environment' | 'listenHost'> {
  readonly data: string;
  readonly ids: readonly string[];
  /** The result of `readMembers` for `data`. */
  readonly members: LocalMembers | null;
  readonly basePort: number;
  /** Returns the text to print once the nodes are ready. */
  readonly formatReadyMessage: (cluster: LocalCluster) => Promise<string>;
  readonly shouldRestartKilledNodes?: boolean;
  /** Called once the nodes are ready. The ready message is printed after it resolves. */
  readonly onReady?: (cluster: LocalCluster) => Promise<void>;
}

/** Starts the nodes, runs them until Ctrl-C, stops them, and exits the process. Rejects if a node fails to start. */
export async function runNodes(options: RunNodesOptions): Promise<never> {
  const { data, ids, members, basePort, environment = {}, listenHost } = options;
  let isServing = false;
  let isStopping = false;
  const cluster = await LocalCluster.prepare({
    data,
    nodes: ids,
    basePort,
    environment,
    ...(listenHost === undefined ? {} : { listenHost }),
    onLine: (id, line) => {
      // During shutdown, every node warns about losing its peers, so suppress warnings and lower levels.
      if (!isStopping || !/"level":[1-4]0\b/.test(line)) printLine(id, line);
    },
    onUnexpectedExit: (node, exitStatus) => {
      if (!isServing) return;
      reportUnexpectedExit(node, exitStatus);
      if (cluster.nodes.every((other) => other.process === null)) {
        process.stderr.write('All nodes have stopped. Run this command again to start them with the same data.\n');
        process.exit(1);
      }
      // Restart only after a signal. A node that exited with a code has logged the reason, and would fail again.
      if (options.shouldRestartKilledNodes === true && exitStatus.startsWith('SIG'))
        void restartKilledNode(node, cluster, () => !isServing);
    },
  });
  // Ignore write errors from a closed terminal, because the nodes must still be stopped.
  process.stdout.on('error', () => undefined);
  const stopRequested = waitForStopRequest(() => {
    for (const node of cluster.nodes) node.killWithoutWaiting();
  }).finally(() => (isStopping = true));
  const nodesWithData = cluster.nodes.filter(({ id }) => members?.idsWithData.includes(id) ?? true);
  const canServe = members?.hasQuorum ?? true;
  const startedNodes = canServe ? cluster.nodes : nodesWithData;
  try {
    for (const node of startedNodes) node.spawn();
    const ready = canServe ? Promise.all(nodesWithData.map((node) => node.waitUntilReady())) : Promise.resolve();
    const outcome = await Promise.race([ready.then(() => 'serving' as const), stopRequested]);
    if (outcome === 'serving') {
      isServing = true;
      if (canServe) await Promise.race([options.onReady?.(cluster), stopRequested]);
      const text =
        members === null || canServe
          ? await options.formatReadyMessage(cluster)
          : `${formatNodeTable(startedNodes)}\n\n${formatLostQuorumInstructions(members, cluster)}`;
      process.stdout.write(`\n${text}\n\n`);
      for (const node of startedNodes) if (!nodesWithData.includes(node)) void reportWhenRecovered(node);
      await stopRequested;
      isServing = false;
    }
  } finally {
    await cluster.stop();
  }
  process.stdout.write('All nodes have stopped.\n');
  process.exit(0);
}
