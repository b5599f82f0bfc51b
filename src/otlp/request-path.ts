/**
 * Identifies an HTTP request whose span is named only after its method, as the semantic conventions require if the
 * instrumentation knows no route. Envoy names all of its server spans `ingress`.
 */

/** The attributes that can hold the path, best first. */
export const requestPathKeys = ['http.route', 'url.template', 'url.path', 'http.target', 'url.full', 'http.url'];

const maxPathLength = 200;

/** Returns the path without its query string. Null if the name is specific, or no attribute has a path. */
export function findRequestPath(spanName: string, readAttribute: (key: string) => unknown): string | null {
  if (!/^(?:ingress|HTTP|(?:HTTP )?(?:GET|HEAD|POST|PUT|PATCH|DELETE|OPTIONS))$/.test(spanName)) return null;
  for (const key of requestPathKeys) {
    const value = readAttribute(key);
    const path = typeof value === 'string' ? /^(?:\w+:\/\/[^/?#]*)?(\/[^?#]*)/.exec(value)?.[1] : undefined;
    if (path !== undefined) return path.slice(0, maxPathLength).toWellFormed();
  }
  return null;
}
