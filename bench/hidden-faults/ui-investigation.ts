/**
 * A scripted investigation by a user who knows only the names of the services. The steps are always the same:
 *
 * 1. Read the detected changes on the home page.
 * 2. For each service with a high error rate, find the failing caller or version.
 * 3. Unless a slowdown is already explained, ask what distinguishes slow traces, first across all operations and then
 *    per gateway operation, and open one such trace to see where its time was spent.
 */
import {
  type Clue,
  parseClue,
  parseErrorPercent,
  parseFailingVersion,
  parseNeighbors,
  findErrorOutlier,
  parseOperations,
  parseTenant,
  parseBottleneck,
} from './page-text.ts';
import type { SimulatedUser } from './simulated-user.ts';

/** A cause reported by the UI: a service, and the associated version, tenant, query, address or caller. */
export interface Cause {
  readonly names: readonly string[];
  readonly clicks: number;
  readonly seconds: number;
}

/** Maximum number of failing services that a user would open. */
const maxServices = 6;
const highErrorPercent = 1;

export class UiInvestigation {
  readonly causes: Cause[] = [];
  readonly #user: SimulatedUser;

  constructor(user: SimulatedUser) {
    this.#user = user;
  }

  async run(): Promise<void> {
    const clues = await this.#readChanges();
    const causes = clues.filter(({ isCause }) => isCause);
    for (const { service, names } of causes) this.#recordCause([service, ...names]);
    const failingServices = clues.filter(({ kind }) => kind === 'fails').map(({ service }) => service);
    const explainedServices = causes.filter(({ kind }) => kind === 'fails').map(({ service }) => service);
    await this.#openServices();
    const rows = await this.#user.readRows();
    const highErrorServices = rows
      .map(([name = '', , , errors = '']) => ({ name, errorPercent: parseErrorPercent(errors) }))
      .filter(({ errorPercent }) => errorPercent >= highErrorPercent)
      .toSorted((a, b) => b.errorPercent - a.errorPercent)
      .map(({ name }) => name);
    for (const service of [...new Set([...failingServices, ...highErrorServices])].slice(0, maxServices))
      if (!explainedServices.includes(service)) await this.#investigateFailures(service);
    if (causes.some(({ kind }) => kind === 'slow')) return;
    if (await this.#findSlowTenant()) return;
    for (const gateway of rows.map(([name = '']) => name).filter((name) => name.endsWith('gateway')))
      if (await this.#findSlowTenantAtGateway(gateway)) return;
  }

  /** Expands the list of recent changes if it is collapsed, which counts as a click. */
  async #readChanges(): Promise<readonly Clue[]> {
    const card = this.#user.page.getByRole('region', { name: 'Recent changes' });
    await this.#user.click(card.getByRole('button', { name: /^Show all/ }));
    return (await this.#user.readLines()).map(parseClue).filter((clue) => clue !== null);
  }

  #recordCause(names: readonly string[]): void {
    const { clickCount, elapsedSeconds } = this.#user;
    this.causes.push({ names, clicks: clickCount, seconds: elapsedSeconds });
  }

  async #openServices(): Promise<void> {
    const { page } = this.#user;
    if (page.url().endsWith('/ui/services')) return;
    await this.#user.click(page.getByRole('navigation').getByRole('link', { name: 'Services', exact: true }));
  }

  async #openService(name: string): Promise<void> {
    const { page } = this.#user;
    await this.#openServices();
    await this.#user.click(page.getByRole('row').getByRole('link', { name, exact: true }));
  }

  async #investigateFailures(service: string): Promise<void> {
    await this.#openService(service);
    // The service page also lists detected changes. If a change names the version, the rest of the page omits it.
    const change = (await this.#readChanges()).find(
      (clue) => clue.kind === 'fails' && clue.service === service && clue.isCause,
    );
    if (change !== undefined) {
      this.#recordCause([service, ...change.names]);
      return;
    }
    const lines = await this.#user.readLines();
    const version = parseFailingVersion(lines);
    if (version !== null) {
      this.#recordCause([service, version]);
      return;
    }
    // If a dependency is failing, this service is not the cause.
    if (parseNeighbors(lines, 'Dependencies').some(({ errorPercent }) => errorPercent >= highErrorPercent)) return;
    // Blame the only caller, or the one caller whose calls fail while the others' succeed.
    const callers = parseNeighbors(lines, 'Callers');
    const caller = callers.length === 1 ? callers[0]?.name : findErrorOutlier(callers);
    if (caller != null) this.#recordCause([service, caller]);
  }

  /** Returns true if a tenant with slow traces was found. */
  async #findSlowTenant(): Promise<boolean> {
    const { page } = this.#user;
    await this.#user.click(page.getByRole('navigation').getByRole('link', { name: 'Traces', exact: true }));
    return this.#explainSlowTraces();
  }

  /** Like `#findSlowTenant`, for each operation of a gateway. */
  async #findSlowTenantAtGateway(gateway: string): Promise<boolean> {
    const { page } = this.#user;
    await this.#openService(gateway);
    for (const operation of parseOperations(await this.#user.readRows())) {
      await this.#user.click(page.getByRole('row').getByRole('link', { name: operation, exact: true }));
      await this.#user.click(page.getByRole('link', { name: /^View traces of/ }));
      if ((await this.#user.readLines()).some((line) => line.startsWith('Slow traces more often have')))
        if (await this.#explainSlowTraces()) return true;
      await this.#user.goBack();
    }
    return false;
  }

  async #explainSlowTraces(): Promise<boolean> {
    const { page } = this.#user;
    await this.#user.click(page.getByRole('button', { name: /^(?:Show comparison|Compare by operation)$/ }));
    const [tenant] = (await this.#user.readRows()).flatMap(([condition = '']) => parseTenant(condition) ?? []);
    if (tenant === undefined) return false;
    const row = page.getByRole('row').filter({ hasText: `tenant.id=${tenant}` });
    await this.#user.click(row.getByRole('button', { name: 'Include' }));
    await this.#user.click(page.getByRole('button', { name: 'Longest' }));
    await this.#user.click(page.getByRole('list', { name: /^Traces/ }).getByRole('link'));
    const bottleneck = (await this.#user.readLines()).map(parseBottleneck).find((parsed) => parsed !== null);
    if (bottleneck != null) this.#recordCause([...bottleneck, tenant]);
    return bottleneck != null;
  }
}
