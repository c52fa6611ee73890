using System.Text.Json;

namespace DivCo.Children;

/// <summary>An <see cref="Envelope"/> that a <see cref="StepRecording"/> has kept.</summary>
/// <param name="Files">Paths of the copies of its files, by their fields.</param>
public sealed record RecordedMessage(string Name, JsonElement Fields, IReadOnlyDictionary<string, string> Files);
