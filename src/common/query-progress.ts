/** The intermediate lines in the NDJSON stream of a long query (docs/explore.md). */

export interface ProgressReport {
  /** The estimated share of the work that is done, from 0 to 1. It falls if the query needs another pass. */
  readonly fraction: number;
  /** Null until there is a basis for an estimate. */
  readonly remainingMs: number | null;
}

export interface ProgressLine<Body = object> {
  readonly isPart: true;
  readonly progress: ProgressReport;
  /** The response for the spans that have been read so far. */
  readonly partial?: Body;
}
