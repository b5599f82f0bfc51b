/**
 * The NDJSON form of an export (docs/explore.md), for the CLI and the web UI. It carries the file in pieces, between
 * lines of progress. Only its last line shows that the file is complete.
 */
import type { GapFields } from './gap-encoding.ts';
import type { ReportScope } from './report-scope.ts';

export const exportFormats = ['csv', 'otlp', 'xlsx'] as const;
export const tableFormats = ['csv', 'xlsx'] as const;
export type ExportFormat = (typeof exportFormats)[number];
export type TableFormat = (typeof tableFormats)[number];

export const exportFileTypes = {
  csv: { extension: 'csv', contentType: 'text/csv; charset=utf-8' },
  otlp: { extension: 'jsonl', contentType: 'application/jsonl' },
  xlsx: { extension: 'xlsx', contentType: 'application/vnd.openxmlformats-officedocument.spreadsheetml.sheet' },
} as const;

export interface ExportProgress {
  /** From 0 to 1. */
  readonly fraction: number;
  /** The rows or spans that have been sent. */
  readonly rows: number;
}

export interface ExportPartLine {
  readonly isPart: true;
  readonly progress: ExportProgress;
  /** Whole lines of the file. */
  readonly data?: string;
  /** The next bytes of a binary file. */
  readonly base64?: string;
}

export interface ExportResult {
  readonly rows: number;
  readonly isComplete: boolean;
  readonly warnings: readonly string[];
  readonly gaps?: GapFields['gaps'];
  readonly scope: ReportScope;
}

interface ErrorLine {
  readonly error: { readonly code: string; readonly message: string };
}

export type ExportOutcome =
  | ({ readonly kind: 'result' } & ExportResult)
  | ({ readonly kind: 'error' } & ErrorLine)
  | { readonly kind: 'truncated' };

/** Waits for `onPart` before it reads the next line. */
export async function readExportStream(
  lines: AsyncIterable<object>,
  onPart: (line: ExportPartLine) => Promise<void> | void,
): Promise<ExportOutcome> {
  let outcome: ExportOutcome = { kind: 'truncated' };
  for await (const line of lines)
    if ('isPart' in line) await onPart(line as ExportPartLine);
    else if ('error' in line) outcome = { kind: 'error', error: (line as ErrorLine).error };
    else if ('isComplete' in line) outcome = { kind: 'result', ...(line as ExportResult) };
  return outcome;
}

export const incompleteMarker = 'INCOMPLETE EXPORT:';

/**
 * Returns the last line of a file that is not complete. It is valid neither as JSON nor as CSV, whose quote it leaves
 * open, so a program fails on it, and a spreadsheet shows it.
 */
export const formatIncompleteLine = (reason: string): string =>
  `"${incompleteMarker} ${reason.replaceAll(/["\s]+/g, ' ').trim()}\n`;
