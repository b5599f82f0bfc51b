/** Shared by the demos: runs a cluster in a temporary directory, prints each step, and cleans up afterward. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { styleText } from 'node:util';
import { LocalCluster, type LocalClusterOptions } from '../src/cli/dev/local-cluster.ts';
import type { LocalNode } from '../src/cli/dev/local-node.ts';
import { runSteadyLoad } from '../src/cli/dev/sample/sample-load.ts';
import { createSampleShop } from '../src/cli/dev/sample/sample-traces.ts';
import { SupportAgent } from '../src/cli/dev/sample/support-agent.ts';
import { toError } from '../src/common/errors.ts';
import { formatCount } from '../src/common/format.ts';
import { waitForLeader, QuorateClient } from '../test/support/quorate-client.ts';
import { SeededRandom } from '../test/support/seeded-random.ts';
import type { Ledger, Verification } from './ledger.ts';
import type { Shop } from './shop.ts';

export const ordersPerSecond = 50;
const timeLimitMs = 120_000;
const shouldKeepRunning = process.argv.includes('--keep');

/**
 * Runs a demo. `demonstrate` creates its cluster with `prepare`, prints each step, and returns the number of missing,
 * duplicate and unexpected spans across all nodes. The exit code is 0 only if there are none. With `--keep`, the
 * cluster then keeps running until Ctrl-C.
 */
export async function runDemo(
  demonstrate: (prepare: (options?: Omit<LocalClusterOptions, 'data'>) => Promise<LocalCluster>) => Promise<number>,
): Promise<void> {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-demo-'));
  let cluster: LocalCluster | undefined;
  let cleanup: Promise<void> | undefined;
  const cleanUp = async (): Promise<void> => {
    cleanup ??= (async () => {
      clearTimeout(deadlineTimer);
      await cluster?.stop();
      rmSync(directory, { recursive: true, force: true });
    })();
    await cleanup;
  };
  const abort = async (reason: string): Promise<void> => {
    // Closing a terminal sends several signals, and the nodes take seconds to stop.
    if (cleanup !== undefined) return;
    console.error(`\n${reason}`);
    await cleanUp();
    process.exit();
  };
  const timeoutMessage = `The demo timed out after ${timeLimitMs / 1_000} s. Run it again when this machine is less busy.`;
  const deadlineTimer = setTimeout(() => void abort(timeoutMessage), timeLimitMs);
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.on(signal, () => void abort('Stopped.'));
  process.exitCode = 1;
  try {
    const discrepancies = await demonstrate(async (options = {}) => {
      const onUnexpectedExit = (node: LocalNode): void => {
        if (shouldKeepRunning) void restartNode(node, prepared, () => cleanup !== undefined);
      };
      const prepared = await LocalCluster.prepare({ ...options, data: directory, onUnexpectedExit });
      cluster = prepared;
      return prepared;
    });
    if (!shouldKeepRunning) await cleanUp();
    if (discrepancies === 0) printLines('', styleText(['green', 'bold'], 'No acknowledged span was lost.'));
    else
      printLines(
        '',
        `${styleText(['red', 'bold'], `${discrepancies} spans were missing, duplicated or unexpected.`)} This is a bug in Quorate: please report it.`,
      );
    process.exitCode = discrepancies === 0 ? 0 : 1;
    clearTimeout(deadlineTimer);
    if (shouldKeepRunning && cluster !== undefined) await keepRunning(cluster);
    process.exit();
  } catch (error) {
    // Cleanup makes all pending operations fail, and the original reason has already been printed.
    if (cleanup === undefined) await abort(toError(error).message);
  }
}

/** Places orders at a constant rate, catching up immediately if it falls behind. */
export async function placeOrders(shop: Shop, ledger: Ledger, seconds: number): Promise<void> {
  const startedMs = performance.now();
  for (let n = 0; n < seconds * ordersPerSecond; n += 1) {
    const dueMs = startedMs + (n * 1_000) / ordersPerSecond;
    if (dueMs > performance.now()) await delay(dueMs - performance.now());
    ledger.recordSent(shop.placeOrder());
  }
}

/** Prints a node's verification result. Returns the number of missing, duplicate and unexpected spans. */
export function reportVerification(
  id: string,
  { traces, found, missing, duplicates, unexpected }: Verification,
  { spansAcked }: Pick<Ledger, 'spansAcked'>,
): number {
  const discrepancies = missing.length + duplicates.length + unexpected.length;
  const label = `Verified ${id}`;
  if (discrepancies === 0) {
    printStep(
      label,
      `found all ${formatCount(found)} acknowledged spans of ${formatCount(traces)} traces, without duplicates`,
      'green',
    );
    return 0;
  }
  const problems = [
    `${missing.length} of ${formatCount(spansAcked)} acknowledged spans missing ${missing.slice(0, 3).join(' ')}`,
    `${duplicates.length} duplicated ${duplicates.slice(0, 3).join(' ')}`,
    `${unexpected.length} unexpected ${unexpected.slice(0, 3).join(' ')}`,
  ];
  printStep(label, problems.join('; '), 'red');
  return discrepancies;
}

export function printStep(label: string, detail: string, color: 'cyan' | 'red' | 'green' = 'cyan'): void {
  printLines(`  ${styleText(color, label.padEnd(20))} ${detail}`);
}

export function printLines(...lines: readonly string[]): void {
  for (const line of lines) console.log(line);
}

export function dim(text: string): string {
  return styleText('dim', text);
}

// With `make demo KEEP=1`, the cluster keeps running under a steady load, so that the user can explore it and kill
// nodes.

const downtimeSeconds = 10;
const tracesPerSecond = 20;

/** Prints the URL of the web UI, and sends traces until the process exits. */
async function keepRunning({ nodes }: LocalCluster): Promise<never> {
  const leader = await findLeader(nodes);
  // Link to a follower's UI, which stays available when the leader is killed.
  const follower = nodes.find(({ id }) => id !== leader.id) ?? leader;
  console.log(`
The cluster is still running and receiving traffic: ${styleText('bold', `${follower.http}/ui/`)}
Open the Cluster page, then kill the leader:  ${formatKillCommand(leader)}
Press Ctrl-C to stop.
`);
  const random = new SeededRandom(Date.now() % 1_000_000);
  const urls = nodes.map(({ http }) => http);
  const shop = createSampleShop(random);
  const agent = new SupportAgent(shop, random);
  return runSteadyLoad(shop, random, { urls, tracesPerSecond, agent, onFailure: () => undefined });
}

/** Restarts a node that the user killed, unless the demo is shutting down. */
async function restartNode(node: LocalNode, { nodes }: LocalCluster, isShuttingDown: () => boolean): Promise<void> {
  console.log(`${node.id} is down. Restarting it in ${downtimeSeconds} s.`);
  await delay(downtimeSeconds * 1_000);
  if (isShuttingDown()) return;
  try {
    await node.start();
    const leader = await findLeader(nodes);
    console.log(`${node.id} has restarted. To kill the current leader:  ${formatKillCommand(leader)}`);
  } catch (error) {
    if (!isShuttingDown()) console.error(toError(error).message);
  }
}

async function findLeader(nodes: readonly LocalNode[]): Promise<LocalNode> {
  const clients = nodes.map(({ id, http }) => new QuorateClient({ id, url: http }));
  try {
    const { id } = await waitForLeader(clients);
    return nodes.find((node) => node.id === id) as LocalNode;
  } finally {
    for (const client of clients) client.close();
  }
}

const formatKillCommand = ({ id, process: server }: LocalNode): string => `kill -9 ${server?.pid} # ${id}`;
