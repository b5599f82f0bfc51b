/** Checks files that list HTTP headers, one per line. Warnings never quote a line, which may contain a secret. */

/** Returns a warning for each header that is well-formed but probably not sent as intended. Skips blank lines. */
export function diagnoseHeaderLines(lines: readonly string[]): string[] {
  const names = lines.map((line) => line.replace(/:.*/s, '').trim().toLowerCase());
  return names.flatMap((name, index) => {
    const [line = '', location] = [lines[index], `line ${index + 1}`];
    if (name === '') return [];
    if (name === 'http' || name === 'https') return `${location} looks like a URL, but is sent as a header`;
    if (names.includes(name, index + 1)) return `${location} sets a header that a later line sets again: keep only one`;
    return /(?:^|\s)#|^[^:]*:\s*["'\u2018-\u201F]|\$\{|[,;]\s*[\w-]+: /.test(line)
      ? `${location} is sent literally as one header, including any quotes, comments and variables`
      : [];
  });
}
