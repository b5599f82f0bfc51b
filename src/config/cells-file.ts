/** Parses the `--cells` file of `quorate gateway`, which lists the clusters behind a gateway (docs/cells.md). */
import { parseUrl } from './flag-values.ts';
import { expectList, expectObject, parseJsonFile, type WarnAtPath } from './json-file.ts';
import { ConfigError, type Warn } from './settings.ts';

/**
 * A `write` cell accepts exports and serves queries, a `read` cell only serves queries, and a `gone` cell is never
 * contacted.
 */
export const cellStates = ['write', 'read', 'gone'] as const;
export type CellState = (typeof cellStates)[number];

export interface CellConfig {
  readonly name: string;
  readonly state: CellState;
  /** HTTP addresses of the cell's nodes. */
  readonly urls: readonly string[];
  /** Relative weight of the cell when spans are routed by trace ID. Defaults to 1. */
  readonly weight?: number;
}

const weightRange = { min: 0.001, max: 1_000_000 };
const example = '{"cells": [{"name": "a", "state": "write", "urls": ["http://10.0.0.1:4318"]}]}';

/** Throws ConfigError. The message does not name the file. */
export const parseCellsFile = (text: string, warn?: Warn): readonly CellConfig[] =>
  parseJsonFile(text, decodeCells, { warn, uniqueKeys: /(?:cells|name|state|urls)$/ });

function decodeCells(value: unknown, warn: WarnAtPath): readonly CellConfig[] {
  const file = expectObject(value, 'the file', ['cells']);
  const cells = expectList(file['cells'], 'cells').map((item, index) => parseCell(item, `cells[${index}]`, warn));
  for (const [index, { name, urls }] of cells.entries())
    for (const earlier of cells.slice(0, index)) {
      if (earlier.name === name)
        throw new ConfigError(`cells[${index}] has the same name as an earlier cell: rename one of them`);
      if (earlier.urls.some((url) => urls.includes(url)))
        throw new ConfigError(`cells[${index}] shares a URL with an earlier cell: list each node in only one cell`);
    }
  // Reject a file without a writable cell, which may be one that an editor has only partly written.
  if (!cells.some(({ state }) => state === 'write'))
    throw new ConfigError(
      `no cell accepts exports: set the state of at least one cell to "write", for example ${example}`,
    );
  return cells;
}

function parseCell(value: unknown, path: string, warn: WarnAtPath): CellConfig {
  const { name, state, urls, weight } = expectObject(value, path, ['name', 'state', 'urls', 'weight']);
  if (typeof name !== 'string' || !/^[\w.-]{1,63}$/.test(name))
    throw new ConfigError(`${path}.name must be 1 to 63 letters, digits, dots, dashes or underscores`);
  const parsedState = cellStates.find((candidate) => candidate === String(state).trim().toLowerCase());
  if (parsedState === undefined) throw new ConfigError(`${path}.state must be one of ${cellStates.join(', ')}`);
  const addresses = expectList(urls, `${path}.urls`).map((url) =>
    typeof url === 'string' ? parseUrl(url.trim()) : null,
  );
  const validUrls = addresses.filter((url) => typeof url === 'string');
  if (validUrls.length === 0 || validUrls.length < addresses.length)
    throw new ConfigError(`${path}.urls must be a list of node URLs, such as ["http://10.0.0.1:4318"]`);
  if (validUrls.some((url) => /[\s,;|*]/.test(url)))
    warn(`${path}.urls`, 'has an item that looks like a list or a pattern: list each URL separately');
  if (weight === undefined) return { name, state: parsedState, urls: validUrls };
  if (typeof weight !== 'number' || !(weight >= weightRange.min && weight <= weightRange.max))
    throw new ConfigError(
      `${path}.weight must be a number from ${weightRange.min} to ${weightRange.max}: to stop exports to a cell, set its state to "read"`,
    );
  return { name, state: parsedState, urls: validUrls, weight };
}
