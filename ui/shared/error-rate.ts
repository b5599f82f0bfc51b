/**
 * The error rate at which failures are shown in red. Most systems always have a few failures, and highlighting all of
 * them would hide the significant ones.
 */

const highErrorRate = 0.01;

export const isHighErrorRate = (errorCount: number, totalCount: number): boolean =>
  errorCount > 0 && errorCount >= highErrorRate * totalCount;
