/** Builds the link to a span's logs from a user-defined template: `https://logs/?trace={traceId}&from={start}`. */

export interface LogLinkFields {
  readonly traceId: string;
  readonly spanId: string;
  readonly service: string;
  readonly startMs: number;
  readonly endMs: number;
}

export const logPlaceholders = ['traceId', 'spanId', 'service', 'start', 'end', 'startMs', 'endMs'] as const;

/** Returns null unless the result is a valid HTTP or HTTPS URL. Span data is escaped, and cannot change the host. */
export function buildLogLink(template: string, fields: LogLinkFields): string | null {
  const { startMs, endMs, ...identifiers } = fields;
  const toIsoString = (ms: number): string => new Date(ms).toISOString();
  const values: Readonly<Record<(typeof logPlaceholders)[number], string>> = {
    ...identifiers,
    start: toIsoString(startMs),
    end: toIsoString(endMs),
    startMs: String(startMs),
    endMs: String(endMs),
  };
  // The host must be literal, or span data could redirect the link anywhere.
  if (!/^https?:\/\/[^/?#{}\s]+(?:[/?#]|$)/i.test(template)) return null;
  const url = template.replaceAll(/\{(\w+)\}/g, (placeholder, name: string) =>
    Object.hasOwn(values, name) ? encodeURIComponent(values[name as keyof typeof values].toWellFormed()) : placeholder,
  );
  return URL.canParse(url) ? url : null;
}

export const isLogUrlTemplate = (template: string): boolean =>
  buildLogLink(template, { traceId: '', spanId: '', service: '', startMs: 0, endMs: 0 }) !== null;
