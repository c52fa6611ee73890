using System.Diagnostics;
using System.Text.RegularExpressions;

namespace DivCo.Collectives.Exchange;

/// <summary>
/// Fault injection: kills this process with SIGKILL at an exact point of one update. No signal from another process could
/// be timed so precisely. Only tests and an environment variable can request this, never the spec of a sweep.
/// </summary>
public sealed partial class ScriptedKill
{
    /// <summary>
    /// Name of the environment variable. Its value is a text such as <c>device=silo/cpu1,update=7,phase=after_commit</c>. With
    /// <c>error=words</c>, the rank's thread throws an exception with these words instead, as after an error in libtorch.
    /// </summary>
    public const string Variable = "DIVCO_FAULT_KILL";

    private static readonly Dictionary<string, KillPhase> _phases = new()
    {
        ["before_send"] = KillPhase.BeforeSend,
        ["after_first_chunk"] = KillPhase.AfterFirstChunk,
        ["after_commit"] = KillPhase.AfterCommit,
    };

    private readonly string _text;

    private ScriptedKill(string text) => _text = text;

    /// <summary>
    /// A device id, or the name of a silo (server process) followed by a slash. With a
    /// slash, the first device of the silo that reaches the point triggers the fault.
    /// </summary>
    public required string Device { get; init; }

    /// <summary>Number of the update, counted from 0 since the trial began. One training step can have several updates.</summary>
    public required long Update { get; init; }

    public required KillPhase Phase { get; init; }

    /// <summary>Ends the process with SIGKILL, or throws the configured error. Tests replace it.</summary>
    internal Action End { get; set; } = null!;

    /// <exception cref="FormatException">The text doesn't have the format of <see cref="Variable"/>.</exception>
    public static ScriptedKill Parse(string text)
    {
        var fields = Format().Match(text).Groups;
        if (!_phases.TryGetValue(fields["phase"].Value, out var phase))
        {
            throw new FormatException(
                $"{Variable}: invalid value '{text}'; expected device=<id, or silo/>,update=<n>,phase=<{string.Join('|', _phases.Keys)}>, optionally with error=<words>."
            );
        }

        return new ScriptedKill(text)
        {
            Device = fields["device"].Value,
            Update = long.Parse(fields["update"].Value),
            Phase = phase,
            End = fields["error"].Success
                ? () => throw new InvalidOperationException(fields["error"].Value)
                : Process.GetCurrentProcess().Kill,
        };
    }

    /// <returns>The fault that <see cref="Variable"/> describes. Null if the variable isn't set.</returns>
    /// <exception cref="FormatException">The variable's value is malformed.</exception>
    public static ScriptedKill? FromEnvironment() =>
        Environment.GetEnvironmentVariable(Variable) is { Length: > 0 } text ? Parse(text) : null;

    /// <summary>Kills the process if the device, update and phase match.</summary>
    public void TriggerAt(string device, long update, KillPhase phase)
    {
        if (
            phase == Phase
            && update == Update
            && (device == Device || (Device.EndsWith('/') && device.StartsWith(Device, StringComparison.Ordinal)))
        )
        {
            End();
        }
    }

    public override string ToString() => _text;

    internal void TriggerAt(string device, Operation operation, KillPhase phase)
    {
        if (operation.Number == Operation.GradientNumber)
        {
            TriggerAt(device, operation.Update, phase);
        }
    }

    [GeneratedRegex(
        @"\Adevice=(?<device>[^,]*),update=(?<update>[0-9]{1,18}),phase=(?<phase>\w+)(,error=(?<error>[^,]*))?\z"
    )]
    private static partial Regex Format();
}
