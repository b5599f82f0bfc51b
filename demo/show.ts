/** What the demos share: they start a cluster in a directory of its own, tell what happens, and leave nothing behind. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { styleText } from 'node:util';
import { LocalCluster, type LocalClusterOptions } from '../cluster/local-cluster.ts';
import type { LocalNode } from '../cluster/local-node.ts';
import { sendSteadily } from '../cluster/sample/sample-load.ts';
import { sampleTraces } from '../cluster/sample/sample-traces.ts';
import { SupportAgent } from '../cluster/sample/support-agent.ts';
import { agreedLeader, QuorateClient } from '../test/support/quorate-client.ts';
import { SeededRandom } from '../test/support/seeded-random.ts';
import type { Ledger, Verdict } from './ledger.ts';
import type { Shop } from './shop.ts';

export const ordersPerSecond = 50;
const timeLimitMs = 120_000;
const isKept = process.argv.includes('--keep');

/**
 * Runs a demo. `demonstrate` starts its cluster with `prepare`, prints each step, and returns how many spans were lost,
 * repeated or made up, over all nodes. The exit code is 0 only if there are none. With `--keep`, the cluster then runs on until
 * Ctrl-C.
 */
export async function perform(
  demonstrate: (prepare: (options?: Omit<LocalClusterOptions, 'data'>) => Promise<LocalCluster>) => Promise<number>,
): Promise<void> {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-demo-'));
  let cluster: LocalCluster | undefined;
  let cleaning: Promise<void> | undefined;
  const cleanUp = async (): Promise<void> => {
    cleaning ??= (async () => {
      clearTimeout(timeLimit);
      await cluster?.stop();
      rmSync(directory, { recursive: true, force: true });
    })();
    await cleaning;
  };
  const giveUp = async (why: string): Promise<void> => {
    // Closing a terminal sends more than one signal. The nodes take seconds to stop.
    if (cleaning !== undefined) return;
    console.error(`\n${why}`);
    await cleanUp();
    process.exit();
  };
  const tooLong = `The demo did not finish within ${timeLimitMs / 1_000} s, so it stopped. Run it again when this machine is less busy.`;
  const timeLimit = setTimeout(() => void giveUp(tooLong), timeLimitMs);
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.on(signal, () => void giveUp('Stopped.'));
  process.exitCode = 1;
  try {
    const wrong = await demonstrate(async (options = {}) => {
      const onDeath = (node: LocalNode): void => {
        if (isKept) void revive(node, prepared, () => cleaning !== undefined);
      };
      const prepared = await LocalCluster.prepare({ ...options, data: directory, onDeath });
      cluster = prepared;
      return prepared;
    });
    if (!isKept) await cleanUp();
    if (wrong === 0) say('', styleText(['green', 'bold'], 'Nothing was lost.'));
    else
      say(
        '',
        `${styleText(['red', 'bold'], `${wrong} spans were lost, repeated or made up.`)} This is a bug in Quorate: please report it.`,
      );
    process.exitCode = wrong === 0 ? 0 : 1;
    clearTimeout(timeLimit);
    if (isKept && cluster !== undefined) await keepOpen(cluster);
    process.exit();
  } catch (error) {
    // During the clean-up, everything in progress fails. The reason was printed before.
    if (cleaning === undefined) await giveUp(error instanceof Error ? error.message : String(error));
  }
}

/** Sends orders at an even rate. Late orders are sent at once. */
export async function trade(shop: Shop, ledger: Ledger, seconds: number): Promise<void> {
  const startedMs = performance.now();
  for (let n = 0; n < seconds * ordersPerSecond; n += 1) {
    const dueMs = startedMs + (n * 1_000) / ordersPerSecond;
    if (dueMs > performance.now()) await delay(dueMs - performance.now());
    ledger.sent(shop.order());
  }
}

/** Says what a node showed, and returns how many spans were missing, repeated or made up. */
export function tell(
  id: string,
  { traces, found, missing, repeated, strangers }: Verdict,
  { spansAcked }: Pick<Ledger, 'spansAcked'>,
): number {
  const wrong = missing.length + repeated.length + strangers.length;
  const label = `Asked ${id}`;
  if (wrong === 0) {
    step(label, `all ${count(traces)} traces, every one of ${count(found)} acked spans, each once`, 'green');
    return 0;
  }
  const faults = [
    `${missing.length} of ${count(spansAcked)} acked spans missing ${missing.slice(0, 3).join(' ')}`,
    `${repeated.length} repeated ${repeated.slice(0, 3).join(' ')}`,
    `${strangers.length} nobody sent ${strangers.slice(0, 3).join(' ')}`,
  ];
  step(label, faults.join('; '), 'red');
  return wrong;
}

export function step(what: string, detail: string, colour: 'cyan' | 'red' | 'green' = 'cyan'): void {
  say(`  ${styleText(colour, what.padEnd(20))} ${detail}`);
}

export function say(...lines: readonly string[]): void {
  for (const line of lines) console.log(line);
}

export function dim(text: string): string {
  return styleText('dim', text);
}

export function count(n: number): string {
  return n.toLocaleString('en');
}

// `make demo KEEP=1`: the cluster stays after the demo, under a steady load, to be looked at and broken.

const secondsAway = 10;
const tracesPerSecond = 20;

/** Says where the web UI is, and sends traces until the program ends. */
async function keepOpen({ nodes }: LocalCluster): Promise<never> {
  const leader = await leaderOf(nodes);
  // The page stays when the leader is killed.
  const follower = nodes.find(({ id }) => id !== leader.id) ?? leader;
  console.log(`
The cluster runs on, and the shop is open again: ${styleText('bold', `${follower.http}/ui/`)}
Open the page Cluster there, and kill the leader:  ${killing(leader)}
Ctrl-C ends everything.
`);
  const random = new SeededRandom(Date.now() % 1_000_000);
  const urls = nodes.map(({ http }) => http);
  const shop = sampleTraces(random);
  const agent = new SupportAgent(shop, random);
  return sendSteadily(shop, random, { urls, tracesPerSecond, agent, onFailure: () => undefined });
}

/** Starts a node again that somebody killed, unless the demo has ended. */
async function revive(node: LocalNode, { nodes }: LocalCluster, isEnding: () => boolean): Promise<void> {
  console.log(`${node.id} is gone. It comes back in ${secondsAway} s.`);
  await delay(secondsAway * 1_000);
  if (isEnding()) return;
  try {
    await node.start();
    const leader = await leaderOf(nodes);
    console.log(`${node.id} is back. ${leader.id} leads now:  ${killing(leader)}`);
  } catch (error) {
    if (!isEnding()) console.error(error instanceof Error ? error.message : String(error));
  }
}

async function leaderOf(nodes: readonly LocalNode[]): Promise<LocalNode> {
  const clients = nodes.map(({ id, http }) => new QuorateClient({ id, url: http }));
  try {
    const { id } = await agreedLeader(clients);
    return nodes.find((node) => node.id === id) as LocalNode;
  } finally {
    for (const client of clients) client.close();
  }
}

const killing = ({ id, process: server }: LocalNode): string => `kill -9 ${server?.pid} # ${id}`;
