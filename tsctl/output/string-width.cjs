// Loading the library's tables of Unicode slows down the start. Only CommonJS can put that off without `await`.
exports.stringWidth = (text) => require("string-width").default(text);
