/**
 * Compares the proportions `hits / total` and `otherHits / otherTotal` with the G-test, and returns the signed square
 * root of its statistic. The result reads like a z-score, but remains accurate for small counts.
 */
export function computeSignedLikelihoodRoot(
  hits: number,
  total: number,
  otherHits: number,
  otherTotal: number,
): number {
  if (total === 0 || otherTotal === 0) return 0;
  const pooled = (hits + otherHits) / (total + otherTotal);
  const logRatio =
    computeLogTerm(hits, total * pooled) +
    computeLogTerm(total - hits, total * (1 - pooled)) +
    computeLogTerm(otherHits, otherTotal * pooled) +
    computeLogTerm(otherTotal - otherHits, otherTotal * (1 - pooled));
  return Math.sign(hits / total - otherHits / otherTotal) * Math.sqrt(Math.max(0, 2 * logRatio));
}

const computeLogTerm = (observed: number, expected: number): number =>
  observed === 0 ? 0 : observed * Math.log(observed / expected);
