/** The trace data embedded in a saved HTML file. */
import type { AgentRun } from '../trace/agents/agent-run.ts';
import type { TraceSource } from '../trace/worker-protocol.ts';

export interface SavedTrace {
  readonly id: string;
  readonly title: string;
  /** The entries of `assignedColors` for the services of this trace. */
  readonly colors: readonly (readonly [hash: number, index: number])[];
  readonly source: TraceSource;
  /** URL of the node that the trace was saved from. */
  readonly from: string;
  readonly savedMs: number;
  /** The URL parameters at the time of saving, which restore the view. */
  readonly parameters: Readonly<Record<string, string>>;
  /** The agent conversation, or null if the trace has none. */
  readonly run: AgentRun | null;
  /** The spans as protobuf, gzipped and base64-encoded. */
  readonly spans: string;
}

/** Marks where the trace is inserted into the built page (ui/saved/build.ts). */
export const tracePlaceholder = '"the trace"';

/**
 * Inserts the trace into the viewer's HTML, and returns the resulting file in chunks. Every `<` is escaped, so that
 * span data and URLs cannot close the script element.
 */
export function embedTrace(pageHtml: string, savedTrace: SavedTrace): string[] {
  const offset = pageHtml.indexOf(tracePlaceholder);
  return [
    pageHtml.slice(0, offset),
    JSON.stringify(savedTrace).replaceAll('<', String.raw`\u003c`),
    pageHtml.slice(offset + tracePlaceholder.length),
  ];
}
