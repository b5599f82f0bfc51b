/** Types shared by the MCP tools. */
import type { z } from 'zod';
import type { Gap } from '../../common/gaps.ts';
import type { DecodedSpan } from '../../otlp/read-trace.ts';
import type { ApiOptions, QueryDeps } from '../api-options.ts';
import type { TraceSpanReader, SpanReaderFactory } from '../query/span-reader.ts';

export interface McpOptions
  extends Pick<ApiOptions, 'checkQuery' | 'clock' | 'executor' | 'logger' | 'prices'>, QueryDeps {
  readonly readerFactory: SpanReaderFactory;
}

/** Appends the gaps of a time range to the tool's output, and returns its argument. */
export type NoteGaps = <Result extends { readonly gaps: readonly Gap[] }>(result: Result) => Result;

export type AddTool = <Shape extends z.ZodRawShape>(
  name: string,
  description: string,
  shape: Shape,
  handler: (args: z.infer<z.ZodObject<Shape>>, reader: TraceSpanReader, noteGaps: NoteGaps) => Promise<string>,
) => void;

export interface LoadedTrace {
  readonly spans: readonly DecodedSpan[];
  /** The encoded size of the pages that were read. */
  readonly bytes: number;
  /** Caveats to include in the tool's output. */
  readonly notes: readonly string[];
}
