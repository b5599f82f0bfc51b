/** A simulated user who can only read the page and click on it. */
import { setTimeout as delay } from 'node:timers/promises';
import type { Locator, Page, Request } from 'playwright-core';
import type { TestBrowser } from '../../test/support/browser.ts';

/** The page is considered settled after this long without a request or a text change. */
const settleMs = 400;
const timeoutMs = 20_000;
const pollIntervalMs = 100;
/** Matches the UI's loading messages. */
const loadingPattern = /^(?:Searching|Counting|Comparing|Checking|Loading)/m;

export interface Step {
  readonly action: string;
  /** The page's headline after the action. */
  readonly headline: string;
}

export class SimulatedUser {
  readonly page: Page;
  readonly steps: Step[] = [];
  readonly #startedMs = performance.now();
  readonly #pendingRequests = new Set<Request>();
  #lastActivityMs = performance.now();

  private constructor(page: Page) {
    this.page = page;
    page.on('request', (request) => this.#pendingRequests.add(request));
    const onRequestEnd = (request: Request): void => {
      this.#pendingRequests.delete(request);
      this.#lastActivityMs = performance.now();
    };
    page.on('requestfinished', onRequestEnd);
    page.on('requestfailed', onRequestEnd);
  }

  static async open(browser: TestBrowser, url: string): Promise<SimulatedUser> {
    const user = new SimulatedUser(await browser.open('about:blank'));
    await user.page.goto(url);
    await user.#finishStep('opened the home page');
    return user;
  }

  /** Excludes the initial page load. */
  get clickCount(): number {
    return this.steps.length - 1;
  }

  get elapsedSeconds(): number {
    return (performance.now() - this.#startedMs) / 1_000;
  }

  /** Returns the non-empty lines of visible text. */
  async readLines(): Promise<readonly string[]> {
    const text = await this.page.locator('main').innerText();
    return text
      .split('\n')
      .map((line) => line.trim())
      .filter((line) => line !== '');
  }

  /** Returns the text of each table cell, by row. */
  async readRows(): Promise<readonly (readonly string[])[]> {
    const rows = await this.page.locator('main tbody tr').allInnerTexts();
    return rows.map((row) => row.split('\t').map((cell) => cell.trim()));
  }

  /** Clicks the first match. Returns false if there is none. */
  async click(locator: Locator): Promise<boolean> {
    if ((await locator.count()) === 0) return false;
    const label = (await locator.first().innerText()).replaceAll(/\s+/g, ' ').trim();
    await locator.first().click();
    await this.#finishStep(`clicked “${label}”`);
    return true;
  }

  async goBack(): Promise<void> {
    await this.page.goBack();
    await this.#finishStep('went back');
  }

  async #finishStep(action: string): Promise<void> {
    const deadlineMs = performance.now() + timeoutMs;
    this.#lastActivityMs = performance.now();
    let text = '';
    // A busy browser may render a response some time after receiving it.
    while (
      this.#pendingRequests.size > 0 ||
      performance.now() - this.#lastActivityMs < settleMs ||
      loadingPattern.test(text)
    ) {
      if (performance.now() > deadlineMs) break;
      await delay(pollIntervalMs);
      const previousText = text;
      text = await this.page.locator('main').innerText();
      if (text !== previousText) this.#lastActivityMs = performance.now();
    }
    const headline = await this.page.locator('main h1').first().innerText();
    this.steps.push({ action, headline: headline.replaceAll(/\s+/g, ' ').trim() });
  }
}
