/** The title of a trace: the name of its main root, and the path of the request if the name lacks it. */
import { findRequestPath } from '../../src/otlp/request-path.ts';
import type { SpanColumnTable } from './span-columns.ts';
import { decodeSpanDetails } from './span-details.ts';
import { findMainRoot, getSpanName, noIndex, type Trace } from './trace.ts';

export function getTraceTitle(trace: Trace, columns: SpanColumnTable): string {
  const root = findMainRoot(trace);
  if (root === noIndex) return 'Trace without spans';
  const name = getSpanName(trace, root);
  const path = findRequestPath(
    name,
    (pathKey) => decodeSpanDetails(columns, root).attributes.findLast(({ key }) => key === pathKey)?.value,
  );
  return path === null ? name : `${name} ${path}`;
}
