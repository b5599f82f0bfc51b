/** The numbers that the operators and their host share. AssemblyScript also compiles this file. */

// Three-valued logic (Kleene's). In this order, `and` is the minimum and `or` is the maximum.
export const no = 0;
export const maybe = 1;
export const yes = 2;

/** In a vector of codes, numbers or rows: the slot is not selected. All bits are set, so a bitwise `or` applies it. */
export const rejected = -1;
/** In an operator's result: the host must compute this element. */
export const unresolved = -2;
/** An element below `unresolved` refers to a list, at the address `listBase - element`: a count, and the elements. */
export const listBase = -2;
/** The result of `findCommon` for a vector whose elements differ. */
export const mixed = -0x7fff_ffff;

// The operations of `combine`.
export const bitwiseOr = 0;
export const minimum = 1;
export const maximum = 2;

// The forms in which a class can hold a *plain* value.
/** One attribute of the span itself. */
export const spanAttribute = 0;
/** One attribute of the span or of one event, as in a stored log record. */
export const anyAttribute = 1;
/** The span's name. */
export const spanName = 2;
/** No value is plain. */
export const noPlainForm = 3;

// How `testValues` decides a plain string.
export const textAlways = 0;
export const textEquals = 1;
export const textPrefix = 2;
export const textContains = 3;
/** As a decimal number. */
export const textCompared = 4;
/** The host decides the strings that contain the needle. */
export const textByHost = 5;
export const textNever = 6;

// How `testValues` decides a plain integer or double.
export const numberNever = 0;
export const numberCompared = 1;
export const numberByHost = 2;

// The first bytes of the key values that are not one string. UTF-8 has neither.
/** The whole value. It has the number 0 in every dictionary. */
export const missingMarker = 0xff;
/** Followed by a JSON array of zero or several strings. */
export const listMarker = 0xfe;

// The flags of an amount.
export const hasFractionFlag = 1;
export const hasFloatFlag = 2;
/** The host keeps further values of the amount. */
export const isIrregularFlag = 4;

/** Sums of decimals are kept in units of ten to the minus this. */
export const fractionDigits = 18;
export const bucketsPerPage = 64;

// What `scoreRows` computes.
export const scoreSpans = 0;
export const scoreErrors = 1;
export const scoreErrorRate = 2;
export const scoreSum = 3;
export const scoreMean = 4;
export const scoreMin = 5;
export const scoreMax = 6;
export const scorePercentile = 7;
export const scoreValueCount = 8;
export const scoreSketch = 9;

// In the offsets of `TraceValues`.
export const noTraceValue = -1;
export const conflictingTraceValues = -2;

// The syntax of the rows of an export.
export const csvSyntax = 0;
/** An array on each line, from which a spreadsheet is written. */
export const jsonSyntax = 1;

// The sizes in the header of an exported span (see export/span-chunk.ts).
export const spanKeyBytes = 32;
export const spanHeaderBytes = 40;
