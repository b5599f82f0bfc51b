/**
 * The file of `quorate gateway --cells`: the clusters behind a gateway (docs/cells.md).
 */
import { parseUrl } from './flag-values.ts';
import { listOf, objectOf, readParts } from './json-file.ts';
import { ConfigError } from './settings.ts';

/** `write`: takes exports and answers lookups. `read`: only answers lookups. `gone`: nobody asks it. */
export const cellStates = ['write', 'read', 'gone'] as const;
export type CellState = (typeof cellStates)[number];

export interface CellConfig {
  readonly name: string;
  readonly state: CellState;
  /** HTTP addresses of nodes. */
  readonly urls: readonly string[];
  /** Relative share of the traces when spans are routed by trace ID. Defaults to 1. */
  readonly weight?: number;
}

/** The header Quorate-Partial has these words, and the names of cells that did not answer. */
const partialWords = ['page', 'expired', 'search', 'time'];
const weightRange = { least: 0.001, most: 1_000_000 };
const example = '{"cells": [{"name": "a", "state": "write", "urls": ["http://10.0.0.1:4318"]}]}';

/** Throws ConfigError, with one sentence that does not name the file. */
export const parseCellsFile = (text: string): readonly CellConfig[] => readParts(text, cellsIn);

function cellsIn(value: unknown): readonly CellConfig[] {
  const file = objectOf(value, 'the file', ['cells']);
  const cells = listOf(file['cells'], 'cells').map((one, at) => cellIn(one, `cells[${at}]`));
  for (const [at, { name, urls }] of cells.entries())
    for (const other of cells.slice(0, at)) {
      if (other.name === name) throw new ConfigError(`cells[${at}] has the same name as a cell before it: rename one`);
      if (other.urls.some((url) => urls.includes(url)))
        throw new ConfigError(`cells[${at}] has an address that a cell before it has, too: remove one of them`);
    }
  // An editor may have written only a part of the file so far.
  if (!cells.some(({ state }) => state === 'write'))
    throw new ConfigError(`no cell takes exports: give one the state "write", for example ${example}`);
  return cells;
}

function cellIn(value: unknown, at: string): CellConfig {
  const { name, state, urls, weight } = objectOf(value, at, ['name', 'state', 'urls', 'weight']);
  if (typeof name !== 'string' || !/^[\w.-]{1,63}$/.test(name) || partialWords.includes(name))
    throw new ConfigError(
      `${at}.name must be 1 to 63 letters, digits, dots, dashes or underscores, and none of ${partialWords.join(', ')}`,
    );
  const known = cellStates.find((one) => one === String(state).trim().toLowerCase());
  if (known === undefined) throw new ConfigError(`${at}.state must be one of ${cellStates.join(', ')}`);
  const addresses = listOf(urls, `${at}.urls`).map((url) => (typeof url === 'string' ? parseUrl(url.trim()) : null));
  const found = addresses.filter((url) => typeof url === 'string');
  if (found.length === 0 || found.length < addresses.length)
    throw new ConfigError(`${at}.urls must be HTTP addresses of nodes, such as ["http://10.0.0.1:4318"]`);
  if (weight === undefined) return { name, state: known, urls: found };
  if (typeof weight !== 'number' || !(weight >= weightRange.least && weight <= weightRange.most))
    throw new ConfigError(
      `${at}.weight must be a number from ${weightRange.least} to ${weightRange.most}: to stop exports to a cell, set its state to "read"`,
    );
  return { name, state: known, urls: found, weight };
}
