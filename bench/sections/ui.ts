/** Opens a trace of 100,000 spans in the web UI, in Debian's Chromium: how soon it is there, and what a frame costs. */
import { existsSync } from 'node:fs';
import { loadavg } from 'node:os';
import { type Browser, type CDPSession, chromium, type Page } from 'playwright-core';
import { sendLargeTrace } from '../../cluster/sample/sample-load.ts';
import { sampleTraces } from '../../cluster/sample/sample-traces.ts';
import { SeededRandom } from '../../test/support/seeded-random.ts';
import { logProgress } from '../harness/command-line.ts';
import { readMemoryMiB } from '../harness/measure.ts';
import { summarizeRounds } from '../harness/statistics.ts';
import { formatFigure, formatVerdict, formatTable } from '../harness/table.ts';

const spans = 100_000;
const frames = 120;
const executablePath = '/usr/bin/chromium';

/** One number for each round. Times are ms. */
export interface UiResult {
  /** From the last byte of the first page of data. */
  readonly firstRowsMs: readonly number[];
  /** From the click on the link. */
  readonly wholeMs: readonly number[];
  /** CPU time of the main thread. */
  readonly scrollFrameMs: readonly number[];
  readonly zoomFrameMs: readonly number[];
  readonly memoryMiB: readonly number[];
  readonly loadAverage: number;
}

export const browserIsMissing = (): boolean => !existsSync(executablePath);

export async function measureUi(url: string, rounds: number): Promise<UiResult> {
  const traceId = await sendLargeTrace(url, sampleTraces(new SeededRandom(7)), spans);
  logProgress(`stored a trace of ${spans.toLocaleString('en')} spans`);
  const opened: Opened[] = [];
  for (let round = 1; round <= rounds; round += 1) {
    // A new one each time, so that nothing is in its caches.
    const browser = await chromium.launch({ executablePath, args: ['--no-sandbox'] });
    try {
      opened.push(await open(browser, `${url}/ui/trace/${traceId}`));
    } finally {
      await browser.close();
    }
    logProgress(`opened it ${round} of ${rounds} times`);
  }
  const all = (pick: (one: Opened) => number): number[] => opened.map(pick);
  return {
    firstRowsMs: all((one) => one.firstRowsMs),
    wholeMs: all((one) => one.wholeMs),
    scrollFrameMs: all((one) => one.scrollFrameMs),
    zoomFrameMs: all((one) => one.zoomFrameMs),
    memoryMiB: all((one) => one.memoryMiB),
    loadAverage: loadavg()[0] ?? Number.NaN,
  };
}

interface Opened {
  readonly firstRowsMs: number;
  readonly wholeMs: number;
  readonly scrollFrameMs: number;
  readonly zoomFrameMs: number;
  readonly memoryMiB: number;
}

const wholeText = 'Complete: all spans that arrived';
/** Runs in the page: Playwright itself looks only twice a second. */
const noteTimes = `
  const times = (globalThis.times = {});
  new MutationObserver(() => {
    if (document.querySelector('[role=treeitem]') !== null) times.rowsMs ??= Date.now();
    if (document.querySelector('.trace-head')?.textContent.includes('${wholeText}')) times.wholeMs ??= Date.now();
  }).observe(document, { childList: true, subtree: true, characterData: true });
`;

async function open(browser: Browser, url: string): Promise<Opened> {
  const page = await browser.newPage({ viewport: { width: 1_440, height: 820 } });
  const session = await page.context().newCDPSession(page);
  await session.send('Performance.enable', { timeDomain: 'threadTicks' });
  const firstPage = page.waitForEvent('requestfinished', (request) => request.url().includes('/api/v1/traces/'));
  await page.addInitScript(noteTimes);
  const startMs = Date.now();
  await page.goto(url);
  const { startTime, responseEnd } = (await firstPage).timing();
  await page.getByText(wholeText).waitFor();
  const { rowsMs, wholeMs } = await page.evaluate<{ rowsMs: number; wholeMs: number }>('times');
  // Every span is a row of its own now.
  for (const key of ['*', 'g']) await page.keyboard.press(key);
  await page.waitForTimeout(500);
  return {
    firstRowsMs: rowsMs - (startTime + responseEnd),
    wholeMs: wholeMs - startMs,
    scrollFrameMs: await frameMs(page, session, "document.querySelector('.scroller').scrollTop += 900"),
    zoomFrameMs: await frameMs(
      page,
      session,
      "dispatchEvent(new KeyboardEvent('keydown', { key: frame % 24 < 12 ? 'w' : 's' }))",
    ),
    memoryMiB: await rendererMemory(browser),
  };
}

/** CPU time of the main thread for one frame, when `change` (JavaScript) is made before each. */
async function frameMs(page: Page, session: CDPSession, change: string): Promise<number> {
  const busySeconds = async (): Promise<number> => {
    const { metrics } = await session.send('Performance.getMetrics');
    return metrics.find(({ name }) => name === 'TaskDuration')?.value ?? Number.NaN;
  };
  const before = await busySeconds();
  await page.evaluate(`new Promise((resolve) => {
    let frame = 0;
    const next = () => {
      if (frame === ${frames}) return resolve();
      ${change};
      frame += 1;
      requestAnimationFrame(next);
    };
    next();
  })`);
  return (1_000 * ((await busySeconds()) - before)) / frames;
}

async function rendererMemory(browser: Browser): Promise<number> {
  const session = await browser.newBrowserCDPSession();
  const { processInfo } = await session.send('SystemInfo.getProcessInfo');
  return Math.max(...processInfo.filter(({ type }) => type === 'renderer').map(({ id }) => readMemoryMiB(id)));
}

export function renderUi({ loadAverage, ...result }: UiResult): string[] {
  const row = (what: string, unit: string, rounds: readonly number[], most: number): string[] => {
    const { median, min, max } = summarizeRounds(rounds);
    const verdict = formatVerdict(median <= most);
    return [
      what,
      unit,
      `<= ${most.toLocaleString('en')}`,
      formatFigure(median),
      `${formatFigure(min)}..${formatFigure(max)}`,
      verdict,
    ];
  };
  return [
    `The web UI with a trace of ${spans.toLocaleString('en')} spans, opened ${result.wholeMs.length} times, load average ${loadAverage.toFixed(1)}:`,
    ...formatTable(
      ['', '', 'bar', 'median', 'min..max', ''],
      [
        row('first rows, after the first page of data', 'ms', result.firstRowsMs, 300),
        row('all of it, from the click', 'ms', result.wholeMs, 1_500),
        row('CPU of the main thread a frame, scrolling', 'ms', result.scrollFrameMs, 8),
        row('the same, zooming', 'ms', result.zoomFrameMs, 8),
        row('memory of the page', 'MiB', result.memoryMiB, 200),
      ],
    ),
  ];
}
