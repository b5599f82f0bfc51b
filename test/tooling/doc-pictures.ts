/** Takes the screenshots for the README and the manual, using the same data as `quorate dev --sample`. */
import { join } from 'node:path';
import type { Page } from 'playwright-core';
import { SampleScenario } from '../../src/cli/dev/sample/sample-scenario.ts';
import type { RankedTrace } from '../../src/common/api-types.ts';
import { TestBrowser } from '../support/browser.ts';
import { TestCluster } from '../support/cluster.ts';

const docsDirectory = join(import.meta.dirname, '../../docs');
/** Narrow enough to stay legible in a text column. A small viewport also keeps the files small. */
const width = 1_200;
/** Lets lazily loaded panels and canvases finish drawing. */
const settleMs = 1_500;

async function findTraceId(url: string, query: string): Promise<string> {
  const response = await fetch(`${url}/api/v1/traces?limit=1&q=${encodeURIComponent(query)}`);
  const [trace] = ((await response.json()) as { readonly traces: readonly RankedTrace[] }).traces;
  if (trace === undefined) throw new Error(`the sample has no trace that matches ${query}`);
  return trace.traceId;
}

async function captureSample(browser: TestBrowser, url: string): Promise<void> {
  const capture = async (file: string, path: string, height: number, prepare: (page: Page) => Promise<void>) => {
    const page = await browser.open(url + path, 'light', { width, height });
    await page.getByRole('link', { name: 'AI agents' }).first().waitFor();
    await prepare(page);
    await page.waitForTimeout(settleMs);
    await page.screenshot({ path: join(docsDirectory, file) });
    await page.close();
    console.log(`docs/${file}: ${path}`);
  };
  await capture('web-ui-home.png', '/ui/', 760, (page) => page.getByText('Ongoing').first().waitFor());
  const failedTraceId = await findTraceId(url, '{root service:frontend} {service:payment error}');
  await capture('web-ui.png', `/ui/trace/${failedTraceId}`, 520, async (page) => {
    await page.getByRole('treeitem').first().waitFor();
    await page.keyboard.press('e');
  });
  const turnId = await findTraceId(url, 'tool:place_order error');
  await capture('web-ui-conversation.png', `/ui/trace/${turnId}?view=conversation`, 630, (page) =>
    page.getByText('declined your card').first().waitFor(),
  );
  const explorePath = '/ui/explore?q=service:payment+kind:server&measure=count,p99&by=version';
  await capture('web-ui-explore.png', explorePath, 830, (page) => page.getByRole('table').waitFor());
  await capture('web-ui-map.png', '/ui/map?last=15m', 660, (page) =>
    page.getByRole('link', { name: /^checkout calls payment/ }).waitFor(),
  );
}

export async function captureDocPictures(): Promise<void> {
  // Chromium inherits this variable. Without it, the system font on Debian is the much wider DejaVu Sans.
  process.env['FONTCONFIG_FILE'] = join(import.meta.dirname, 'doc-pictures-fonts.conf');
  const [browser, cluster] = await Promise.all([TestBrowser.start(), TestCluster.start({ nodes: 3 })]);
  delete process.env['FONTCONFIG_FILE'];
  try {
    await cluster.leader();
    const url = cluster.clients[0]?.url ?? '';
    await new SampleScenario(Date.now()).sendHistory(url);
    await captureSample(browser, url);
  } finally {
    await browser.close();
    await cluster.stop();
  }
}
