// The client of PSDB over HTTP. index.d.ts describes it, and the other files are checked against that.

export { connect } from "./client.js";
export { PsdbError } from "./http.js";
export { lambda } from "./lambda.js";
export { highlight } from "./search.js";
