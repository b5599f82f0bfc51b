/**
 * The transcript of the AI agents in a trace, ready to display. It is built in the worker and embedded as JSON in saved
 * traces, so that their viewer does not need the GenAI parser. The field names are part of that file format.
 */
export interface AgentRun {
  /** A summary of the agent's calls and token usage. */
  readonly sentence: string;
  /** The conversation ID, or null if no span has one. */
  readonly conversation: string | null;
  /** Warnings about missing data. */
  readonly notes: readonly string[];
  /** Number of spans left unread because of the size limit. */
  readonly left: number;
  readonly steps: readonly RunStep[];
}

/** A model call or a tool call. */
export interface RunStep {
  readonly spanId: string;
  /** Index of the tool step that this step ran inside, or -1. */
  readonly inside: number;
  readonly lines: readonly TranscriptLine[];
}

export interface TranscriptLine {
  /** The speaker, such as `User`, `Assistant` or `Tool`, or empty for an annotation. */
  readonly who: string;
  /** The content of the line. */
  readonly said: readonly LineContent[];
  /** The model, duration and token counts, formatted. */
  readonly numbers: string;
}

/** One piece of a line's content. Text is never interpreted as HTML. */
export type LineContent =
  | { readonly kind: 'text' | 'quiet' | 'warn' | 'error'; readonly text: string }
  /** A chat message. Saved traces show it as plain text. */
  | { readonly kind: 'markdown'; readonly text: string }
  /** A large JSON value, rendered as a tree. */
  | { readonly kind: 'value'; readonly text: string }
  /** A bold name followed by text: a tool and its arguments, or a role and its message. */
  | { readonly kind: 'tool'; readonly name: string; readonly text: string }
  /** A collapsible section. `text` is its preview. */
  | { readonly kind: 'fold'; readonly title: string; readonly text: string; readonly said: readonly LineContent[] }
  /** An image that is shown on click. `source` is a `data:` URL. */
  | { readonly kind: 'image'; readonly text: string; readonly source: string }
  /** A link to another span. */
  | { readonly kind: 'span'; readonly text: string; readonly spanId: string };
