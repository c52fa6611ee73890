namespace DivCo.Sweeps.Settings;

/// <summary>The texts that the wildcards of a <see cref="FilePattern"/> match in a path.</summary>
/// <param name="Stars">The texts of the stars, separated by slashes.</param>
/// <param name="Folders">The text of <c>**</c>.</param>
/// <param name="Class">Null if the pattern has no <c>{class}</c>.</param>
public sealed record PatternMatch(string Stars, string Folders, string? Class);
