/**
 * `make pictures`: takes screenshots of every view of the web UI in both themes, at widths from a phone to a large
 * monitor. It first uses three loaded nodes that lose their leader, then one node with edge-case traces. The
 * screenshots go to the untracked pictures/ directory. `--only map,odd-map` retakes only those whose names contain one
 * of the given strings; the names of edge-case views start with `odd`. A full run, or `--only docs`, also updates the
 * screenshots of the README and the manual in docs/.
 */
import { mkdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { sdkFormatNames } from '../support/agents/sdk-formats.ts';
import { ConversationGenerator } from '../support/agents/conversation-generator.ts';
import { TestBrowser } from '../support/browser.ts';
import { TestCluster } from '../support/cluster.ts';
import { sendSpans, runSteadyLoad } from '../../src/cli/dev/sample/sample-load.ts';
import { type SampleCall, type SampleSpans, createSampleShop } from '../../src/cli/dev/sample/sample-traces.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { captureDocPictures } from './doc-pictures.ts';
import { edgeCaseTraces, sendEdgeCaseTrace, generateManyServicesTrace } from './edge-case-traces.ts';

const root = join(import.meta.dirname, '../..');
const outputDir = join(root, 'pictures');
const viewports = [
  { width: 360, height: 740 },
  { width: 768, height: 1_024 },
  { width: 1_440, height: 820 },
  { width: 2_560, height: 1_300 },
] as const;
const largeTraceSpans = 20_000;
const manyServicesTraceCount = 150;
/**
 * `settleMs` lets requests and animations finish after the expected text appears. `timeoutMs` limits the wait for an
 * idle network, because some views poll and are never idle.
 */
const [timeoutMs, settleMs] = [8_000, 500];

// The default has two filters: the empty string matches all normal views, and `odd` all edge-case views.
const { only } = parseArgs({ options: { only: { type: 'string', default: ',odd' } } }).values;
const filters = only.split(',').filter((filter) => filter !== 'docs');
const isFullRun = filters.includes('');
const isEdgeCase = (name: string): boolean => name.startsWith('odd');
const random = new SeededRandom(12);
const shop = createSampleShop(random);

/** Waits until `text` appears, presses `keys` in order, and takes a screenshot at each width and in each theme. */
async function capture(name: string, url: string, text: RegExp, ...keys: readonly string[]): Promise<void> {
  if (!filters.some((filter) => isEdgeCase(filter) === isEdgeCase(name) && name.includes(filter))) return;
  for (const screen of viewports) {
    const page = await browser.open(url, 'light', screen);
    const expectedText = page.getByText(text).first();
    // On an overloaded machine, capture whatever has been rendered so far.
    await expectedText.waitFor().catch(() => console.log(`${name}: ${text} did not appear at ${screen.width} px`));
    for (const key of keys) await page.keyboard.press(key);
    await page.waitForLoadState('networkidle', { timeout: timeoutMs }).catch(() => undefined);
    await sleep(settleMs);
    for (const colorScheme of ['light', 'dark'] as const) {
      await page.emulateMedia({ colorScheme });
      // Wait for the charts to be redrawn.
      await sleep(settleMs);
      await page.screenshot({ path: join(outputDir, `${name}-${screen.width}-${colorScheme}.png`) });
    }
    await page.close();
  }
  console.log(`${name}: ${url} ${keys.join(' ')}`);
}

async function sendTrace(url: string, call: SampleCall): Promise<string> {
  const sampleSpans: SampleSpans = new Map();
  const id = shop.encodeTrace(call, Date.now(), sampleSpans);
  await sendSpans(url, sampleSpans);
  return id;
}

async function captureNormalViews(cluster: TestCluster): Promise<void> {
  const startedMs = performance.now();
  const { id: leaderId } = await cluster.leader();
  const url = cluster.clientsExcept(leaderId)[0]?.url ?? '';
  await capture('first-run', `${url}/ui/`, /No spans yet/);
  const urls = cluster.clients.map((client) => client.url);
  void runSteadyLoad(shop, random, { urls, tracesPerSecond: 40, onFailure: () => undefined });
  // The Cluster page shows at least the last minute, so let the cluster run long enough to fill it.
  await sleep(Math.max(10_000, 45_000 - (performance.now() - startedMs)));
  await cluster.node(leaderId).kill('SIGKILL');
  await sleep(3_000);
  await capture('failover', `${url}/ui/cluster`, / became unreachable, and /);
  await cluster.startAll();
  await capture('cluster', `${url}/ui/cluster`, / has been leader since /);

  await capture('traces', `${url}/ui/`, /\d traces/);
  await capture('why', `${url}/ui/?q=service:checkout`, / often have /, 'w');
  await capture('explore', `${url}/ui/groups?q=service:checkout&by=order.items`, / by order.items/);
  await capture('services', `${url}/ui/services`, / since /);
  await capture('service', `${url}/ui/services/checkout`, / since /);
  await capture('map', `${url}/ui/map`, / since /);
  await capture('exceptions', `${url}/ui/exceptions`, / recorded an exception/);
  await capture('tail', `${url}/ui/tail`, / traces received/);
  await capture('records', `${url}/ui/records`, /No deletions/);
  await capture('keys', `${url}/ui/`, /\d traces/, '?');
  const slowCall = Array.from({ length: 100 }, () => shop.createCheckoutTrace()).find(
    ({ calls }) => (calls?.[1]?.calls?.length ?? 0) > 60,
  );
  const traceUrl = `${url}/ui/trace/${await sendTrace(url, slowCall ?? shop.createCheckoutTrace())}`;
  await capture('trace', traceUrl, /Complete as of/, 'j', 'j');
  await capture('flame-graph', traceUrl, /Complete as of/, 'v');
  await capture('compare', traceUrl, /Complete as of| than B/, 'b');
  await capture(
    'large-trace',
    `${url}/ui/trace/${await sendTrace(url, shop.createLargeTrace(largeTraceSpans))}`,
    /Complete as of/,
    'e',
  );
}

async function captureEdgeCaseViews(cluster: TestCluster): Promise<void> {
  const url = cluster.clients[0]?.url ?? '';
  for (let remaining = manyServicesTraceCount; remaining > 0; remaining -= 1)
    await sendEdgeCaseTrace(url, generateManyServicesTrace(random));
  for (let remaining = 5; remaining > 0; remaining -= 1) await sendTrace(url, shop.createCheckoutTrace());
  const ids = new Map<string, string>();
  for (const [name, spans] of Object.entries(edgeCaseTraces)) ids.set(name, await sendEdgeCaseTrace(url, spans));

  const conversations = sdkFormatNames.map(
    (format) => new ConversationGenerator(format, random, { startMs: Date.now() - 600_000 }),
  );
  const turns = conversations.flatMap((conversation) => conversation.generateAllTurns());
  for (const { body } of turns)
    await fetch(`${url}/v1/traces`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify(body),
    });

  await capture('odd-agents', `${url}/ui/agents`, / conversations? in /);
  await capture('odd-agents-models', `${url}/ui/agents?by=model`, / model calls /);
  await capture('odd-agents-story', `${url}/ui/story?q=conversation:${conversations[0]?.session}`, /4 turns with /);
  await capture('odd-agents-turn', `${url}/ui/trace/${turns[2]?.traceId}?view=conversation`, /Fine, do that/);
  await capture('odd-traces', `${url}/ui/`, /\d traces/);
  await capture('odd-services', `${url}/ui/services`, / since /);
  await capture('odd-service', `${url}/ui/services/called-once`, / since /);
  await capture('odd-map', `${url}/ui/map`, / since /);
  await capture('odd-map-part', `${url}/ui/map?at=svc-40-gate`, / since /);
  await capture('odd-exceptions', `${url}/ui/exceptions`, / recorded an exception/);
  for (const [name, id] of ids)
    await capture(`odd-${name}`, `${url}/ui/trace/${id}`, /Complete as of|received by/, 'j');
}

if (isFullRun || only.split(',').includes('docs')) await captureDocPictures();
if (isFullRun) rmSync(outputDir, { recursive: true, force: true });
mkdirSync(outputDir, { recursive: true });
const browser = await TestBrowser.start();
try {
  for (const [captureViews, nodes] of [
    [captureNormalViews, 3],
    [captureEdgeCaseViews, 1],
  ] as const) {
    if (!filters.some((name) => isEdgeCase(name) === (captureViews === captureEdgeCaseViews))) continue;
    const cluster = await TestCluster.start({ nodes });
    try {
      await captureViews(cluster);
    } finally {
      await cluster.stop();
    }
  }
} finally {
  await browser.close();
}
process.exit();
