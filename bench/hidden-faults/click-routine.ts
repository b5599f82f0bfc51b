/**
 * The clicks of somebody who wants to know what is wrong, and knows nothing but the names of the services. They are always the same:
 *
 *   what changed, on the first page
 *   services of which many calls fail: which caller has these calls, or which version fails
 *   unless it is known who waits: why slow traces are slow, over all operations and of what customers ask for, and where the time of
 *   one of them went
 */
import {
  clueIn,
  failedIn,
  failingVersionIn,
  neighboursIn,
  oneThatFails,
  operationsIn,
  tenantIn,
  waitIn,
} from './page-words.ts';
import type { Visitor } from './visitor.ts';

/** A cause as the pages named it: a service, and the version, tenant, query, address or caller that belongs to it. */
export interface Cause {
  readonly names: readonly string[];
  readonly clicks: number;
  readonly seconds: number;
}

/** Nobody looks at more of them. */
const servicesMost = 6;
const manyPercent = 1;

export class Routine {
  readonly causes: Cause[] = [];
  readonly #visitor: Visitor;

  constructor(visitor: Visitor) {
    this.#visitor = visitor;
  }

  async follow(): Promise<void> {
    const clues = (await this.#visitor.lines()).map(clueIn).filter((clue) => clue !== null);
    const causes = clues.filter(({ isCause }) => isCause);
    for (const { service, names } of causes) this.#note([service, ...names]);
    const failing = clues.filter(({ kind }) => kind === 'fails').map(({ service }) => service);
    const explained = causes.filter(({ kind }) => kind === 'fails').map(({ service }) => service);
    await this.#openServices();
    const rows = await this.#visitor.rows();
    const red = rows
      .map(([name = '', , , errors = '']) => ({ name, failed: failedIn(errors) }))
      .filter(({ failed }) => failed >= manyPercent)
      .toSorted((a, b) => b.failed - a.failed)
      .map(({ name }) => name);
    for (const service of [...new Set([...failing, ...red])].slice(0, servicesMost))
      if (!explained.includes(service)) await this.#whyItFails(service);
    if (causes.some(({ kind }) => kind === 'slow')) return;
    if (await this.#whoWaits()) return;
    for (const gateway of rows.map(([name = '']) => name).filter((name) => name.endsWith('gateway')))
      if (await this.#whoWaitsAt(gateway)) return;
  }

  #note(names: readonly string[]): void {
    const { clicks, seconds } = this.#visitor;
    this.causes.push({ names, clicks, seconds });
  }

  async #openServices(): Promise<void> {
    const { page } = this.#visitor;
    // They are there already.
    if (page.url().endsWith('/ui/services')) return;
    await this.#visitor.click(page.getByRole('navigation').getByRole('link', { name: 'Services', exact: true }));
  }

  async #openService(name: string): Promise<void> {
    const { page } = this.#visitor;
    await this.#openServices();
    await this.#visitor.click(page.getByRole('row').getByRole('link', { name, exact: true }));
  }

  async #whyItFails(service: string): Promise<void> {
    await this.#openService(service);
    const lines = await this.#visitor.lines();
    // What changed stands there, too, and then nothing else names the version.
    const told = lines.map(clueIn).find((clue) => clue?.kind === 'fails' && clue.service === service && clue.isCause);
    if (told != null) {
      this.#note([service, ...told.names]);
      return;
    }
    const version = failingVersionIn(lines);
    if (version !== null) {
      this.#note([service, version]);
      return;
    }
    // If what it calls fails, that is the reason.
    if (neighboursIn(lines, 'Calls').some(({ failed }) => failed >= manyPercent)) return;
    // The calls of one caller fail, and those of the others do not. Or there is no other.
    const callers = neighboursIn(lines, 'Called by');
    const caller = callers.length === 1 ? callers[0]?.name : oneThatFails(callers);
    if (caller != null) this.#note([service, caller]);
  }

  /** Returns whether somebody was found. */
  async #whoWaits(): Promise<boolean> {
    const { page } = this.#visitor;
    await this.#visitor.click(page.getByRole('navigation').getByRole('link', { name: 'Traces', exact: true }));
    return this.#whoHasSlowTraces();
  }

  /** The same for the operations of a gateway. */
  async #whoWaitsAt(gateway: string): Promise<boolean> {
    const { page } = this.#visitor;
    await this.#openService(gateway);
    for (const operation of operationsIn(await this.#visitor.rows())) {
      await this.#visitor.click(page.getByRole('row').getByRole('link', { name: operation, exact: true }));
      await this.#visitor.click(page.getByRole('link', { name: /^Show the traces of/ }));
      if ((await this.#visitor.lines()).some((line) => line.startsWith('Slow traces more often have')))
        if (await this.#whoHasSlowTraces()) return true;
      await this.#visitor.back();
    }
    return false;
  }

  async #whoHasSlowTraces(): Promise<boolean> {
    const { page } = this.#visitor;
    await this.#visitor.click(page.getByRole('button', { name: /^(?:why|look at each operation)$/ }));
    const [tenant] = (await this.#visitor.rows()).flatMap(([condition = '']) => tenantIn(condition) ?? []);
    if (tenant === undefined) return false;
    const row = page.getByRole('row').filter({ hasText: `tenant.id=${tenant}` });
    await this.#visitor.click(row.getByRole('button', { name: 'only these' }));
    await this.#visitor.click(page.getByRole('button', { name: 'longest first' }));
    await this.#visitor.click(page.getByRole('list', { name: /^Traces/ }).getByRole('link'));
    const wait = (await this.#visitor.lines()).map(waitIn).find((one) => one !== null);
    if (wait != null) this.#note([...wait, tenant]);
    return wait != null;
  }
}
