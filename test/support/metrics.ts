/**
 * Returns the value of one series from /metrics, or 0 if it is absent. Labels must be in the order that the node
 * prints.
 */
export async function fetchMetric(url: string, series: string): Promise<number> {
  const page = await (await fetch(`${url}/metrics`)).text();
  const line = page.split('\n').find((candidate) => candidate.startsWith(`${series} `));
  return line === undefined ? 0 : Number(line.slice(series.length + 1));
}
