/**
 * The clusters behind a gateway. With `--members` there is one. With `--cells` there are several: an export goes whole to one of
 * them, the less busy of two that are drawn at random, and lookups ask all (docs/cells.md). If traces must stay whole,
 * trace-router.ts selects the cells instead.
 *
 * A cell that fails, is full or is slow costs no export: another one gets it, too. If both store it, its spans are shown once.
 */
import { busyHeader } from '../api/http/error-responses.ts';
import { failoverHeader } from '../api/auth/authorizer.ts';
import type { CellConfig } from '../config/cells-file.ts';
import { limits } from '../common/limits.ts';
import { Sleeper } from '../platform/timers.ts';
import { Cell, type CellOptions, type CellRequest } from './cell.ts';
import type { MemberAnswer } from './member.ts';

/** What a cell answers when another one may do better. */
const failures: ReadonlySet<number> = new Set([429, 502, 503, 504]);

interface Try {
  readonly answer: MemberAnswer | null;
  /** Why there is no answer. */
  readonly error: unknown;
}

export class Cells {
  readonly #options: Omit<CellOptions, keyof CellConfig>;
  #cells: ReadonlyMap<string, Cell> = new Map();
  #writable: readonly Cell[] = [];
  #gone: readonly string[] = [];

  constructor(configs: readonly CellConfig[], options: Omit<CellOptions, keyof CellConfig>) {
    this.#options = options;
    this.use(configs);
  }

  /** Follows these from now on. Requests in progress end as they began. */
  use(configs: readonly CellConfig[]): void {
    const before = this.#cells;
    const wanted = configs.filter(({ state }) => state !== 'gone');
    const cells = wanted.map((config): [string, Cell] => {
      const known = before.get(config.name);
      if (known === undefined || String(known.urls) !== String(config.urls))
        return [config.name, new Cell({ ...this.#options, ...config })];
      known.state = config.state;
      known.weight = config.weight ?? 1;
      return [config.name, known];
    });
    this.#cells = new Map(cells);
    this.#writable = this.all.filter(({ state }) => state === 'write');
    this.#gone = configs.filter(({ state }) => state === 'gone').map(({ name }) => name);
    for (const cell of before.values()) if (!this.all.includes(cell)) void cell.close();
  }

  /** Those that answer lookups. */
  get all(): readonly Cell[] {
    return [...this.#cells.values()];
  }

  /** The cells in the state `write`. */
  get writable(): readonly Cell[] {
    return this.#writable;
  }

  /** Names of the cells in the state `gone`. They are never contacted, but may still have data. */
  get gone(): readonly string[] {
    return this.#gone;
  }

  /** Sends an export. Resolves and rejects as `Cell.request` does. */
  async request(asked: CellRequest): Promise<MemberAnswer> {
    const first = this.#choose(null);
    const others = this.all.filter((cell) => cell !== first && cell.state === 'write');
    if (others.length === 0) return first.request(asked);
    const one = attempt(first, asked);
    const early = await Promise.race([one, new Sleeper(this.#options.clock).sleep(limits.cellPatienceMs)]);
    if (early !== undefined && isGood(early)) return resultOf(early);
    asked.signal?.throwIfAborted();
    // The first one may store it, too. Then its spans count in both.
    const other = attempt(this.#choose(first), { ...asked, headers: { ...asked.headers, [failoverHeader]: '1' } });
    const sooner = await Promise.race([one.then(orNever), other.then(orNever), Promise.all([one, other])]);
    if (!Array.isArray(sooner)) return resultOf(sooner);
    // The second one says how things are now.
    const [before, last] = sooner;
    const [told, left] = last.answer === null ? [before, last] : [last, before];
    left.answer?.body.destroy();
    return resultOf(told);
  }

  async close(): Promise<void> {
    await Promise.all(this.all.map((cell) => cell.close()));
  }

  /** The less busy of two that are drawn at random, among those that can take spans. If none can, one may have recovered. */
  #choose(tried: Cell | null): Cell {
    const left = this.all.filter((cell) => cell !== tried && cell.state === 'write');
    const able = left.filter((cell) => cell.takesSpans);
    const among = able.length > 0 ? able : left;
    const draw = (): Cell => among[this.#options.random.below(among.length)] as Cell;
    const [one, other] = [draw(), draw()];
    return other.inFlight < one.inFlight ? other : one;
  }
}

async function attempt(cell: Cell, asked: CellRequest): Promise<Try> {
  try {
    return { answer: await cell.request(asked), error: null };
  } catch (error) {
    return { answer: null, error };
  }
}

/** A busy cell sends the export to another one. A client that is over its limit gets no second allowance there. */
const isGood = ({ answer }: Try): boolean =>
  answer !== null && (!failures.has(answer.status) || answer.headers[busyHeader] === 'client');

/** Waits for ever if the cell failed. */
const orNever = (one: Try): Try | Promise<never> => (isGood(one) ? one : new Promise<never>(() => undefined));

function resultOf({ answer, error }: Try): MemberAnswer {
  if (answer === null) throw error;
  return answer;
}
