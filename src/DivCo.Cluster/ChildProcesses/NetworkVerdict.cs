namespace DivCo.Cluster.ChildProcesses;

/// <summary>The result of a <see cref="NetworkTest"/>. Each line completes a sentence that starts with the file's name.</summary>
/// <param name="Error">The reasons why the network can't be used. Null if it can.</param>
/// <param name="Warnings">The reasons why only CPUs can train the network.</param>
internal sealed record NetworkVerdict(string? Error, IReadOnlyList<string> Warnings);
