/** Somebody who has only the browser: reads what stands on the page, and clicks. */
import { setTimeout as delay } from 'node:timers/promises';
import type { Locator, Page, Request } from 'playwright-core';
import type { TestBrowser } from '../../test/support/browser.ts';

/** Without a request or a change for so long, nothing more comes. */
const quietMs = 400;
const patienceMs = 20_000;
const lookEveryMs = 100;
/** The page says itself that something is still to come. */
const isComing = /^(?:Searching|Counting|Comparing|Reading|This node is reading)/m;

export interface Step {
  readonly did: string;
  /** The sentence at the top of the page, then. */
  readonly saw: string;
}

export class Visitor {
  readonly page: Page;
  readonly steps: Step[] = [];
  readonly #beganMs = performance.now();
  readonly #requests = new Set<Request>();
  #lastMs = performance.now();

  private constructor(page: Page) {
    this.page = page;
    page.on('request', (request) => this.#requests.add(request));
    const end = (request: Request): void => {
      this.#requests.delete(request);
      this.#lastMs = performance.now();
    };
    page.on('requestfinished', end);
    page.on('requestfailed', end);
  }

  static async open(browser: TestBrowser, url: string): Promise<Visitor> {
    const visitor = new Visitor(await browser.open('about:blank'));
    await visitor.page.goto(url);
    await visitor.#arrive('opened the first page');
    return visitor;
  }

  /** The first step is no click. */
  get clicks(): number {
    return this.steps.length - 1;
  }

  get seconds(): number {
    return (performance.now() - this.#beganMs) / 1_000;
  }

  /** What stands on the page. */
  async lines(): Promise<readonly string[]> {
    const text = await this.page.locator('main').innerText();
    return text
      .split('\n')
      .map((line) => line.trim())
      .filter((line) => line !== '');
  }

  /** The rows of the table, cell by cell. */
  async rows(): Promise<readonly (readonly string[])[]> {
    const rows = await this.page.locator('main tbody tr').allInnerTexts();
    return rows.map((row) => row.split('\t').map((cell) => cell.trim()));
  }

  /** Returns whether it was there. */
  async click(what: Locator): Promise<boolean> {
    if ((await what.count()) === 0) return false;
    const words = (await what.first().innerText()).replaceAll(/\s+/g, ' ').trim();
    await what.first().click();
    await this.#arrive(`clicked “${words}”`);
    return true;
  }

  async back(): Promise<void> {
    await this.page.goBack();
    await this.#arrive('went back');
  }

  async #arrive(did: string): Promise<void> {
    const untilMs = performance.now() + patienceMs;
    this.#lastMs = performance.now();
    let text = '';
    // A busy browser shows an answer some time after it has come.
    while (this.#requests.size > 0 || performance.now() - this.#lastMs < quietMs || isComing.test(text)) {
      if (performance.now() > untilMs) break;
      await delay(lookEveryMs);
      const before = text;
      text = await this.page.locator('main').innerText();
      if (text !== before) this.#lastMs = performance.now();
    }
    const saw = await this.page.locator('main h1').first().innerText();
    this.steps.push({ did, saw: saw.replaceAll(/\s+/g, ' ').trim() });
  }
}
