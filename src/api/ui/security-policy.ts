/**
 * The Content Security Policy of the web UI. Spans are untrusted input. Should their content ever be injected as HTML,
 * this policy still keeps the browser from running it, and from sending data elsewhere.
 */
const pagePolicy = [
  "default-src 'none'",
  "script-src 'self'",
  "style-src 'self'",
  "img-src 'self' data:",
  "connect-src 'self'",
  "worker-src 'self'",
  "frame-ancestors 'none'",
  "base-uri 'none'",
  "form-action 'self'",
  "require-trusted-types-for 'script'",
  'trusted-types quorate',
].join('; ');

/**
 * Users can configure a log server for their spans, but the page itself is never allowed to connect to it. A worker is
 * governed by the policy of its own script, so this worker may connect to that server and do nothing else.
 */
const logWorkerPattern = /^assets\/log-worker-/;
const originPattern = /^https?:\/\/[\w.-]+(?::\d{1,5})?$/;

/** Returns the policy for a file. For the log worker, the `connect` query parameter is the origin of the log server. */
export function getContentSecurityPolicy(file: string, query: { readonly connect?: unknown }): string {
  if (!logWorkerPattern.test(file)) return pagePolicy;
  const { connect } = query;
  return `default-src 'none'; connect-src ${typeof connect === 'string' && originPattern.test(connect) ? connect : "'none'"}`;
}
