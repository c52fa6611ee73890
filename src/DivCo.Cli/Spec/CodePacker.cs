using System.CommandLine;
using System.ComponentModel;
using System.Text;
using System.Text.Json;
using System.Text.Json.Nodes;
using DivCo.Children;
using DivCo.Cli.Connection;
using DivCo.Cli.Output;
using DivCo.Cluster.ChildProcesses;
using DivCo.Formats;
using DivCo.Platform;
using DivCo.Submit.Spec;
using DivCo.Sweeps.Settings;

namespace DivCo.Cli.Spec;

/// <summary>
/// Packs the steps, metrics and networks for features that a sweep names as <c>train.py:main</c> into the <see cref="BundleStore"/>. The user's
/// Python does that, and imports their files for it.
/// </summary>
internal static class CodePacker
{
    /// <summary>Python sets it to 1 if its script has arguments, which no child gets.</summary>
    private const string ArgumentsVariable = "DIVCO_CALLER_HAS_ARGUMENTS";

    /// <summary>Python sets it to the global switches that its script has given PyTorch, as JSON.</summary>
    private const string SwitchesVariable = "DIVCO_CALLER_SWITCHES";

    private const int ShownLines = 20;
    private const string Start =
        "import sys; sys.path[:] = sys.argv.pop(), *filter(None, sys.path); from divco._bundle import packing; packing.main()";

    /// <summary>Returns a copy of the draft that names its steps by their hashes, or that has the errors of the packing.</summary>
    /// <param name="file">The resolved draft. If it has errors, nothing is packed, unless the step could show that one is false.</param>
    /// <remarks>Its arguments count as the user's own, so a file must come from <see cref="SweepTrust"/>.</remarks>
    public static async Task<SweepDraft> PackAsync(
        SweepDraft draft,
        SweepFile file,
        Terminal terminal,
        CancellationToken cancel
    )
    {
        // The step may still provide a metric's goal or an argument, and its path may have parts that a server would refuse.
        var hasStep = draft.IsGiven(PythonStepFields.Path);
        var lasting = file.Errors.Where(error => !IsAboutGoal(error.Field) && !UploadFields.Contains(error.Field));
        if (lasting.Any() && !(hasStep && lasting.Any(BareNames.MayExplain)))
        {
            return draft;
        }

        SweepTrust.AcceptArguments(file.Spec);
        var unpacked = UploadFields.ListCode(file.Spec).Where(one => !UploadFields.IsUpload(one.Value));
        foreach (var (field, step) in unpacked.DistinctBy(one => one.Value))
        {
            var place = file.Places.GetValueOrDefault(field, new Place(1, 1));
            var folder = place.Kind == PlaceKind.File ? GetFolder(file.Path) : Environment.CurrentDirectory;
            var answer = await PackAsync(field, step, folder, cancel);
            if (answer.Warning is { } warning)
            {
                terminal.WriteNotice(warning);
            }

            draft = answer.Value is { } packed
                ? draft.ReplaceStep(step, packed)
                : draft with
                {
                    Errors = [.. draft.Errors, file.Locate(SplitField(answer.Error!, field))],
                };
        }

        if (hasStep)
        {
            SweepTrust.AcceptArguments(draft.Resolve().Spec); // bare names have become arguments
        }

        return draft;
    }

    /// <summary>Reads a sweep file, and packs its steps.</summary>
    /// <inheritdoc cref="SweepFile.Read"/>
    public static async Task<SweepFile> ReadAsync(
        string path,
        ParseResult arguments,
        Terminal terminal,
        CancellationToken cancel
    )
    {
        var draft = SweepTrust.ReadFile(path, arguments);
        return (await PackAsync(draft, draft.Resolve(), terminal, cancel)).Resolve();
    }

    /// <summary>Packs one step, or another module.</summary>
    /// <param name="field">The field or the option that names it.</param>
    /// <param name="step">A file or a module, a colon, and a name in it.</param>
    /// <param name="folder">The folder to which the file is relative. The step works in this folder.</param>
    public static async Task<Answer> PackAsync(string field, string step, string folder, CancellationToken cancel)
    {
        var isStep = PythonStepFields.IsStepField(field);
        var colon = step.LastIndexOf(':');
        if (colon <= 0 || colon == step.Length - 1 || step.Any(char.IsControl))
        {
            var example = isStep ? "train.py:main" : "metrics.py:Edges";
            return new(
                Error: $"'{Violation.Shorten(step)}' names no module; expected a Python file and a class or function in it, such as {example}"
            );
        }

        var module = step[..colon];
        if (module.EndsWith(".py", StringComparison.Ordinal))
        {
            module = Path.GetFullPath(UserPath.Expand(module), folder);
            if (!File.Exists(module))
            {
                return new(Error: $"there is no file {module}; give its path relative to the sweep file");
            }
        }

        var request = new JsonObject
        {
            ["step"] = module + step[colon..],
            ["is_step"] = isStep,
            ["has_arguments"] = Environment.GetEnvironmentVariable(ArgumentsVariable) == "1",
            ["switches"] = Environment.GetEnvironmentVariable(SwitchesVariable),
        };
        return await RunPythonAsync(request.ToJsonString(), folder, cancel);
    }

    /// <summary>Returns true for a field whose errors may vanish once the step's attribute <c>goal</c> is known.</summary>
    private static bool IsAboutGoal(string field) => field == SweepGoal.Field;

    /// <summary>Converts a message that may start with a field of the trial.</summary>
    /// <param name="otherwise">The field of a message that names none.</param>
    public static Violation SplitField(string message, string otherwise) =>
        message.Split(": ", 2) is [var field, var rest] && field.StartsWith("trial.", StringComparison.Ordinal)
            ? new(field, rest)
            : new(otherwise, message);

    private static string GetFolder(string file) => Path.GetDirectoryName(Path.GetFullPath(file))!;

    private static async Task<Answer> RunPythonAsync(string request, string folder, CancellationToken cancel)
    {
        var python = ChildEnvironment.Python;
        var advice = "install PyTorch 2.10 or later there, or set DIVCO_PYTHON to the python that has it";
        var start = ChildEnvironment.CreateCommand(
            ["-c", Start, ChildEnvironment.PackageFolder],
            CpuInstructions.Wanted
        );
        start.WorkingDirectory = folder;
        start.Environment[Programs.SafePathVariable] = "1";
        start.Environment["DIVCO_TRUSTED_CODE"] = Trust.UserFolder;
        try
        {
            var end = await ChildProcess.RunAsync(start, Encoding.UTF8.GetBytes(request), cancel);
            var json = end.Output.Split('\n')[^1];
            if (end.ExitCode == 0 && json.StartsWith('{'))
            {
                return JsonSerializer.Deserialize<Answer>(json, JsonSerializerOptions.Web)!;
            }

            var lines = string.Join('\n', end.Errors.TrimEnd().Split('\n').TakeLast(ShownLines));
            var lacksTorch = lines.Contains("No module named 'torch'", StringComparison.Ordinal);
            return new(
                Error: lacksTorch
                    ? $"{python} has no PyTorch; {advice}"
                    : $"{python} ended with code {end.ExitCode} while it packed your code:\n{lines}"
            );
        }
        catch (Win32Exception e)
        {
            return new(Error: $"can't start {python} ({new Win32Exception(e.NativeErrorCode).Message}); {advice}");
        }
    }

    /// <param name="Value">The step's name with the hash of its bundle. Null after an error.</param>
    /// <param name="Warning">A warning about the bundle. Null if there is none.</param>
    internal sealed record Answer(string? Value = null, string? Warning = null, string? Error = null);
}
