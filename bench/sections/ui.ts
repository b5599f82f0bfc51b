/** Opens a 100,000-span trace in the web UI with Debian's Chromium, and measures load time, frame time and memory. */
import { existsSync } from 'node:fs';
import { loadavg } from 'node:os';
import { type Browser, type CDPSession, chromium, type Page } from 'playwright-core';
import { sendLargeTrace } from '../../src/cli/dev/sample/sample-load.ts';
import { createSampleShop } from '../../src/cli/dev/sample/sample-traces.ts';
import { formatCount } from '../../src/common/format.ts';
import { SeededRandom } from '../../test/support/seeded-random.ts';
import { logProgress } from '../harness/command-line.ts';
import { readMemoryMiB } from '../harness/measure.ts';
import type { SharedClusterContext } from '../harness/section-context.ts';
import { summarizeRounds } from '../harness/statistics.ts';
import { formatFigure, formatVerdict, formatTable, formatRange } from '../harness/table.ts';

const spanCount = 100_000;
const frameCount = 120;
const executablePath = '/usr/bin/chromium';

interface UiSample {
  /** Measured from the last byte of the first page of data. */
  readonly firstRowsMs: number;
  /** Time from navigation until the complete trace is shown. */
  readonly wholeMs: number;
  /** Main-thread CPU time per frame. */
  readonly scrollFrameMs: number;
  readonly zoomFrameMs: number;
  readonly memoryMiB: number;
}

/** Each measurement has one value per round. */
export interface UiResult extends Readonly<Record<keyof UiSample, readonly number[]>> {
  readonly loadAverage: number;
}

export const isBrowserMissing = (): boolean => !existsSync(executablePath);

export async function measureUi({ quorate, rounds }: SharedClusterContext): Promise<UiResult> {
  const url = quorate.cluster.node('n1').http;
  const traceId = await sendLargeTrace(url, createSampleShop(new SeededRandom(7)), spanCount);
  logProgress(`stored a trace of ${formatCount(spanCount)} spans`);
  const samples: UiSample[] = [];
  for (let round = 1; round <= rounds; round += 1) {
    // Launch a new browser for each round, so that its caches are cold.
    const browser = await chromium.launch({ executablePath, args: ['--no-sandbox'] });
    try {
      samples.push(await measureTracePage(browser, `${url}/ui/trace/${traceId}`));
    } finally {
      await browser.close();
    }
    logProgress(`round ${round} of ${rounds}: opened the trace`);
  }
  const collect = (pick: (sample: UiSample) => number): number[] => samples.map(pick);
  return {
    firstRowsMs: collect((sample) => sample.firstRowsMs),
    wholeMs: collect((sample) => sample.wholeMs),
    scrollFrameMs: collect((sample) => sample.scrollFrameMs),
    zoomFrameMs: collect((sample) => sample.zoomFrameMs),
    memoryMiB: collect((sample) => sample.memoryMiB),
    loadAverage: loadavg()[0] ?? Number.NaN,
  };
}

const completeMessage = 'Complete as of';
/** Records the times inside the page, because Playwright polls only twice a second. */
const timingScript = `
  const times = (globalThis.times = {});
  new MutationObserver(() => {
    if (document.querySelector('[role=treeitem]') !== null) times.rowsMs ??= Date.now();
    if (document.querySelector('.trace-head')?.textContent.includes('${completeMessage}')) times.wholeMs ??= Date.now();
  }).observe(document, { childList: true, subtree: true, characterData: true });
`;

async function measureTracePage(browser: Browser, url: string): Promise<UiSample> {
  const page = await browser.newPage({ viewport: { width: 1_440, height: 820 } });
  const session = await page.context().newCDPSession(page);
  await session.send('Performance.enable', { timeDomain: 'threadTicks' });
  const firstPage = page.waitForEvent('requestfinished', (request) => request.url().includes('/api/v1/traces/'));
  await page.addInitScript(timingScript);
  const startMs = Date.now();
  await page.goto(url);
  const { startTime, responseEnd } = (await firstPage).timing();
  await page.getByText(completeMessage).waitFor();
  const { rowsMs, wholeMs } = await page.evaluate<{ rowsMs: number; wholeMs: number }>('times');
  // Expand and ungroup, so that every span has its own row.
  for (const key of ['*', 'g']) await page.keyboard.press(key);
  await page.waitForTimeout(500);
  return {
    firstRowsMs: rowsMs - (startTime + responseEnd),
    wholeMs: wholeMs - startMs,
    scrollFrameMs: await measureFrameMs(page, session, "document.querySelector('.scroller').scrollTop += 900"),
    zoomFrameMs: await measureFrameMs(
      page,
      session,
      "dispatchEvent(new KeyboardEvent('keydown', { key: frame % 24 < 12 ? 'w' : 's' }))",
    ),
    memoryMiB: await readRendererMemoryMiB(browser),
  };
}

/** Returns the main thread's CPU time per frame, running the JavaScript in `script` before each frame. */
async function measureFrameMs(page: Page, session: CDPSession, script: string): Promise<number> {
  const readBusySeconds = async (): Promise<number> => {
    const { metrics } = await session.send('Performance.getMetrics');
    return metrics.find(({ name }) => name === 'TaskDuration')?.value ?? Number.NaN;
  };
  const startBusySeconds = await readBusySeconds();
  await page.evaluate(`new Promise((resolve) => {
    let frame = 0;
    const next = () => {
      if (frame === ${frameCount}) return resolve();
      ${script};
      frame += 1;
      requestAnimationFrame(next);
    };
    next();
  })`);
  return (1_000 * ((await readBusySeconds()) - startBusySeconds)) / frameCount;
}

async function readRendererMemoryMiB(browser: Browser): Promise<number> {
  const session = await browser.newBrowserCDPSession();
  const { processInfo } = await session.send('SystemInfo.getProcessInfo');
  return Math.max(...processInfo.filter(({ type }) => type === 'renderer').map(({ id }) => readMemoryMiB(id)));
}

export function renderUi({ loadAverage, ...result }: UiResult): string[] {
  const formatRow = (label: string, unit: string, rounds: readonly number[], target: number): string[] => {
    const stats = summarizeRounds(rounds);
    const verdict = formatVerdict(stats.median <= target);
    return [label, unit, `<= ${formatCount(target)}`, formatFigure(stats.median), formatRange(stats), verdict];
  };
  return [
    `The web UI with a trace of ${formatCount(spanCount)} spans, opened ${result.wholeMs.length} times, load average ${loadAverage.toFixed(1)}:`,
    ...formatTable(
      ['', '', 'target', 'median', 'min..max', ''],
      [
        formatRow('first page of data to first rows', 'ms', result.firstRowsMs, 300),
        formatRow('navigation to complete trace', 'ms', result.wholeMs, 1_500),
        formatRow('main-thread CPU per frame, scrolling', 'ms', result.scrollFrameMs, 8),
        formatRow('main-thread CPU per frame, zooming', 'ms', result.zoomFrameMs, 8),
        formatRow('page memory', 'MiB', result.memoryMiB, 200),
      ],
    ),
  ];
}
