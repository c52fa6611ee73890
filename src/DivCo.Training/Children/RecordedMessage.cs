using System.Text.Json;

namespace DivCo.Training.Children;

/// <summary>A message that a child has got.</summary>
/// <param name="Kind">Name of the child's method.</param>
/// <param name="Fields">Its arguments by name.</param>
/// <param name="Files">Paths of the copies of its files.</param>
public sealed record RecordedMessage(string Kind, JsonElement Fields, IReadOnlyList<string> Files);
