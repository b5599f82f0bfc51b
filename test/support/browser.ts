/** Opens pages of the web UI in Debian's Chromium. */
import axe from 'axe-core';
import { type Browser, chromium, type Page } from 'playwright-core';

export type Theme = 'light' | 'dark';

export class TestBrowser {
  readonly #browser: Browser;
  /** Uncaught exceptions and console errors. HTTP error statuses are excluded, because tests may provoke them. */
  readonly pageErrors: string[] = [];

  private constructor(browser: Browser) {
    this.#browser = browser;
  }

  static async start(): Promise<TestBrowser> {
    return new TestBrowser(await chromium.launch({ executablePath: '/usr/bin/chromium', args: ['--no-sandbox'] }));
  }

  async open(
    url: string,
    theme: Theme = 'dark',
    viewport = { width: 1_280, height: 800 },
    timezoneId?: string,
  ): Promise<Page> {
    const page = await this.#browser.newPage({
      viewport,
      colorScheme: theme,
      ...(timezoneId !== undefined && { timezoneId }),
    });
    page.setDefaultTimeout(30_000);
    page.on('pageerror', (error) => this.pageErrors.push(String(error.stack)));
    page.on('console', (message) => {
      if (message.type() === 'error' && !message.text().startsWith('Failed to load resource'))
        this.pageErrors.push(message.text());
    });
    await page.goto(url);
    // The application renders, and starts to handle keys, only once it knows who is signed in.
    await page.locator('body > noscript:only-child').waitFor({ state: 'detached' });
    return page;
  }

  /** An open page keeps polling its node, which slows down later tests. */
  async closePages(): Promise<void> {
    await Promise.all(this.#browser.contexts().map((context) => context.close()));
  }

  async close(): Promise<void> {
    await this.#browser.close();
  }
}

/** Opens a tab that shares the cookies and local storage of `page`, but not its session storage. */
export async function openSiblingTab(page: Page, url: string): Promise<Page> {
  const opened = page.context().waitForEvent('page');
  await page.evaluate(`void open(${JSON.stringify(url)}, '_blank', 'noopener')`);
  return opened;
}

/** Returns everything that the page shows, or that a script could read from it, as one text. */
export const dumpPageState = (page: Page): Promise<string> =>
  page.evaluate<string>(`JSON.stringify([
    document.documentElement.outerHTML,
    [...document.querySelectorAll('input')].map(({ value }) => value),
    history.state,
    { ...localStorage },
    { ...sessionStorage },
  ])`);

interface Violation {
  readonly id: string;
  readonly help: string;
  readonly nodes: readonly { readonly html: string }[];
}

/** Runs axe-core, and returns one line for each accessibility violation. */
export async function findAccessibilityViolations(page: Page): Promise<string[]> {
  await page.evaluate(axe.source);
  const { violations } = await page.evaluate<{ violations: readonly Violation[] }>('axe.run()');
  return violations.flatMap(({ id, help, nodes }) => nodes.map(({ html }) => `${id}: ${help}: ${html.slice(0, 200)}`));
}
