/**
 * `make pictures`: every view of the web UI in both themes, from a phone to a large screen, first from three nodes under load that
 * lose their leader, then from one node with odd traces. They go to pictures/, which is not in git, and the one that README shows
 * to docs/. `--only map,odd-map` takes those with one of these texts in their names, and leaves the others as they are.
 */
import { mkdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { sdkFormatNames } from '../support/agents/sdk-formats.ts';
import { ConversationGenerator } from '../support/agents/conversation-generator.ts';
import { TestBrowser } from '../support/browser.ts';
import { TestCluster } from '../support/cluster.ts';
import { sendSpans, runSteadyLoad } from '../../cluster/sample/sample-load.ts';
import { type Call, type SampleSpans, createSampleShop } from '../../cluster/sample/sample-traces.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { oddTraces, sendOdd, traceOfMany } from './odd-traces.ts';

const root = join(import.meta.dirname, '../..');
const folder = join(root, 'pictures');
const screens = [
  { width: 360, height: 740 },
  { width: 768, height: 1_024 },
  { width: 1_440, height: 820 },
  { width: 2_560, height: 1_300 },
] as const;
const spansOfLarge = 20_000;
const tracesOfMany = 150;
/** For what comes and moves after the text that says that the page is there. Some views ask for news without end. */
const [timeoutMs, settleMs] = [8_000, 500];

const { only } = parseArgs({ options: { only: { type: 'string', default: ',odd' } } }).values;
const wanted = only.split(',');
const isWhole = wanted.includes('');
const isOdd = (name: string): boolean => name.startsWith('odd');
const random = new SeededRandom(12);
const shop = createSampleShop(random);

/** @param keys pressed one after the other, and `text` is on the page when it is ready for that, and at the end */
async function take(name: string, address: string, text: RegExp, ...keys: readonly string[]): Promise<void> {
  if (!wanted.some((part) => isOdd(part) === isOdd(name) && name.includes(part))) return;
  for (const screen of screens) {
    const page = await browser.open(address, 'light', screen);
    const ready = page.getByText(text).first();
    // On a machine that is too busy, a picture shows what has come by then.
    await ready.waitFor().catch(() => console.log(`${name}: ${text} has not come at ${screen.width} px`));
    for (const key of keys) await page.keyboard.press(key);
    await page.waitForLoadState('networkidle', { timeout: timeoutMs }).catch(() => undefined);
    await sleep(settleMs);
    for (const colorScheme of ['light', 'dark'] as const) {
      await page.emulateMedia({ colorScheme });
      // Charts are drawn again.
      await sleep(settleMs);
      await page.screenshot({ path: join(folder, `${name}-${screen.width}-${colorScheme}.png`) });
    }
    await page.close();
  }
  console.log(`${name}: ${address} ${keys.join(' ')}`);
}

async function store(url: string, call: Call): Promise<string> {
  const spansOf: SampleSpans = new Map();
  const id = shop.encode(call, Date.now(), spansOf);
  await sendSpans(url, spansOf);
  return id;
}

async function ordinary(cluster: TestCluster): Promise<void> {
  const startedMs = performance.now();
  const { id: first } = await cluster.leader();
  const url = cluster.others(first)[0]?.url ?? '';
  await take('first-run', `${url}/ui/`, /No spans yet/);
  const urls = cluster.clients.map((client) => client.url);
  void runSteadyLoad(shop, random, { urls, tracesPerSecond: 40, onFailure: () => undefined });
  // The page Cluster shows the last minute, or more: here is one that the cluster fills.
  await sleep(Math.max(10_000, 45_000 - (performance.now() - startedMs)));
  await cluster.node(first).kill('SIGKILL');
  await sleep(3_000);
  if (isWhole) {
    const page = await browser.open(`${url}/ui/cluster`, 'light', { width: 1_280, height: 590 });
    await page.getByText(/ was gone, and /).waitFor();
    await sleep(settleMs);
    await page.screenshot({ path: join(root, 'docs/web-ui.png') });
    await page.close();
  }
  await take('failover', `${url}/ui/cluster`, / was gone, and /);
  await cluster.startAll();
  await take('cluster', `${url}/ui/cluster`, / leads since /);

  await take('traces', `${url}/ui/`, / in the last hour/);
  await take('why', `${url}/ui/?q=service:checkout`, / often have /, 'w');
  await take('groups', `${url}/ui/groups?q=service:checkout&by=order.items`, / of order.items /);
  await take('services', `${url}/ui/services`, / since /);
  await take('service', `${url}/ui/services/checkout`, / since /);
  await take('map', `${url}/ui/map`, / since /);
  await take('exceptions', `${url}/ui/exceptions`, / comes most/);
  await take('tail', `${url}/ui/tail`, / as they come in/);
  await take('keys', `${url}/ui/`, / in the last hour/, '?');
  const slow = Array.from({ length: 100 }, () => shop.checkout()).find(
    ({ calls }) => (calls?.[1]?.calls?.length ?? 0) > 60,
  );
  const trace = `${url}/ui/trace/${await store(url, slow ?? shop.checkout())}`;
  await take('trace', trace, /Complete: all/, 'j', 'j');
  await take('flame-graph', trace, /Complete: all/, 'v');
  await take('compare', trace, /Complete: all| than B/, 'b');
  await take('large-trace', `${url}/ui/trace/${await store(url, shop.large(spansOfLarge))}`, /Complete: all/, 'e');
}

async function odd(cluster: TestCluster): Promise<void> {
  const url = cluster.clients[0]?.url ?? '';
  for (let left = tracesOfMany; left > 0; left -= 1) await sendOdd(url, traceOfMany(random));
  for (let left = 5; left > 0; left -= 1) await store(url, shop.checkout());
  const ids = new Map<string, string>();
  for (const [name, spans] of Object.entries(oddTraces)) ids.set(name, await sendOdd(url, spans));

  const talks = sdkFormatNames.map(
    (form) => new ConversationGenerator(form, random, { startMs: Date.now() - 600_000 }),
  );
  const turns = talks.flatMap((talk) => talk.all());
  for (const { body } of turns)
    await fetch(`${url}/v1/traces`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify(body),
    });

  await take('odd-agents', `${url}/ui/agents`, / of AI agents in /);
  await take('odd-agents-models', `${url}/ui/agents?by=model`, / calls of models /);
  await take('odd-agents-story', `${url}/ui/story?q=conversation:${talks[0]?.session}`, / answered 4 times /);
  await take('odd-agents-turn', `${url}/ui/trace/${turns[2]?.traceId}?view=conversation`, /Fine, do that/);
  await take('odd-traces', `${url}/ui/`, / in the last hour/);
  await take('odd-services', `${url}/ui/services`, / since /);
  await take('odd-service', `${url}/ui/services/called-once`, / since /);
  await take('odd-map', `${url}/ui/map`, / since /);
  await take('odd-map-part', `${url}/ui/map?at=svc-40-gate`, / since /);
  await take('odd-exceptions', `${url}/ui/exceptions`, / comes most/);
  for (const [name, id] of ids) await take(`odd-${name}`, `${url}/ui/trace/${id}`, / arrived/, 'j');
}

if (isWhole) rmSync(folder, { recursive: true, force: true });
mkdirSync(folder, { recursive: true });
const browser = await TestBrowser.start();
try {
  for (const [part, nodes] of [
    [ordinary, 3],
    [odd, 1],
  ] as const) {
    if (!wanted.some((name) => isOdd(name) === (part === odd))) continue;
    const cluster = await TestCluster.start({ nodes });
    try {
      await part(cluster);
    } finally {
      await cluster.stop();
    }
  }
} finally {
  await browser.close();
}
process.exit();
