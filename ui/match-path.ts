/**
 * Matches a path against a pattern such as `/ui/trace/:id`. Returns the path parameters, or null if it does not match.
 */
export function matchPath(pattern: string, path: string): Record<string, string> | null {
  const patternSegments = pattern.split('/').filter((segment) => segment !== '');
  const pathSegments = path.split('/').filter((segment) => segment !== '');
  if (patternSegments.length !== pathSegments.length) return null;
  const parameters: Record<string, string> = {};
  for (const [index, patternSegment] of patternSegments.entries()) {
    const segment = decodeSegment(pathSegments[index] ?? '');
    if (patternSegment.startsWith(':')) parameters[patternSegment.slice(1)] = segment;
    else if (patternSegment !== segment) return null;
  }
  return parameters;
}

function decodeSegment(segment: string): string {
  try {
    return decodeURIComponent(segment);
  } catch {
    return segment;
  }
}

/** Well below the node's limit for a path parameter. */
const maxSegmentLength = 200;

/** Browsers and routers remove segments that are empty, `.` or `..`. Such names must go into the query string. */
export const canBePathSegment = (name: string): boolean => !/^\.{0,2}$/.test(name) && name.length <= maxSegmentLength;
