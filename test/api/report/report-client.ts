/** Reads every output of a report into one form. */
import { readXlsx } from 'hucre/xlsx';
import { expect } from 'vitest';
import { type ExportResult, readExportStream } from '../../../src/common/export-stream.ts';
import { ndjsonContentType, readJsonLines } from '../../../src/common/query-stream.ts';
import { type JsonSpan, toNs } from '../../support/json-spans.ts';
import type { AggregateParameters } from '../query/aggregate-client.ts';

export interface ExportedFile extends ExportResult {
  readonly content: Buffer;
  /** Without the header. Empty for OTLP. */
  readonly table: readonly (readonly unknown[])[];
}

export function buildUrl(url: string, path: string, parameters: AggregateParameters): string {
  const pairs = Object.entries(parameters).flatMap(([name, values]) =>
    [values].flat().map((value): [string, string] => [name, String(value)]),
  );
  return `${url}/api/v1/${path}?${String(new URLSearchParams(pairs))}`;
}

/** `attributes` are AnyValue messages in OTLP JSON. */
export const createSpan = (
  id: string,
  service: string,
  startMs: number,
  attributes: Record<string, object> = {},
): JsonSpan => ({
  trace: id,
  id,
  service,
  startNs: toNs(startMs),
  endNs: toNs(startMs + 1),
  fields: { attributes: Object.entries(attributes).map(([key, value]) => ({ key, value })) },
});

export const toArray = (...values: object[]): object => ({ arrayValue: { values } });
export const toMap = (key: string, value: object): object => ({ kvlistValue: { values: [{ key, value }] } });

export function parseCsv(text: string): string[][] {
  const rows: string[][] = [[]];
  for (const [, quoted, plain = '', end] of text.matchAll(/(?:"((?:[^"]|"")*)"|([^,\r\n]*))(,|\r\n)/g)) {
    rows.at(-1)?.push(quoted?.replaceAll('""', '"') ?? plain);
    if (end !== ',') rows.push([]);
  }
  return rows.slice(0, -1);
}

export const readSheet = async (content: Buffer): Promise<unknown[][]> =>
  (await readXlsx(content)).sheets[0]?.rows ?? [];

export async function fetchExport(
  url: string,
  route: 'spans' | 'groups',
  parameters: AggregateParameters,
): Promise<ExportedFile> {
  const response = await fetch(buildUrl(url, `export/${route}`, parameters), {
    headers: { accept: ndjsonContentType },
  });
  expect(response.status, response.ok ? '' : await response.text()).toBe(200);
  const chunks: Buffer[] = [];
  const outcome = await readExportStream(
    readJsonLines(response.body ?? new ReadableStream()),
    ({ data = '', base64 }) => {
      chunks.push(base64 === undefined ? Buffer.from(data) : Buffer.from(base64, 'base64'));
    },
  );
  if (outcome.kind !== 'result') throw new Error(`the export failed: ${JSON.stringify(outcome)}`);
  const content = Buffer.concat(chunks);
  const { format = 'csv' } = parameters;
  const rows = format === 'xlsx' ? await readSheet(content) : format === 'csv' ? parseCsv(content.toString()) : [];
  return { ...outcome, content, table: rows.slice(1) };
}
