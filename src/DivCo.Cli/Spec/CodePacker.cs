using System.CommandLine;
using DivCo.Children;
using DivCo.Cli.Connection;
using DivCo.Formats;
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

    /// <summary>Returns a copy of the draft that names its steps by their hashes, or that has the errors of the packing.</summary>
    /// <param name="file">The resolved draft. If it has errors, nothing is packed, unless the step could show that one is false.</param>
    /// <remarks>Its arguments count as the user's own, so a file must come from <see cref="SweepTrust"/>.</remarks>
    public static async Task<SweepDraft> PackAsync(SweepDraft draft, SweepFile file, CancellationToken cancel)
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
            draft = answer.Value is { } packed
                ? draft.ReplaceStep(step, packed)
                : draft with
                {
                    Errors = [.. draft.Errors, file.Locate(Violation.Parse(answer.Error!, field))],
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
    public static async Task<SweepFile> ReadAsync(string path, ParseResult arguments, CancellationToken cancel)
    {
        var draft = SweepTrust.ReadFile(path, arguments);
        return (await PackAsync(draft, draft.Resolve(), cancel)).Resolve();
    }

    /// <summary>Packs one step, or another module.</summary>
    /// <param name="field">The field or the option that names it.</param>
    /// <param name="step">A file or a module, a colon, and a name in it.</param>
    /// <param name="folder">The folder to which the file is relative. The step works in this folder.</param>
    public static async Task<PackedCode> PackAsync(string field, string step, string folder, CancellationToken cancel)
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

        var request = new SetupRole.Pack(
            module + step[colon..],
            isStep,
            HasArguments: Environment.GetEnvironmentVariable(ArgumentsVariable) == "1",
            Environment.GetEnvironmentVariable(SwitchesVariable),
            folder,
            Trust.UserFolder
        );
        return await Task.Run(() => PackInChild(request, cancel), cancel);
    }

    /// <summary>Returns true for a field whose errors may vanish once the step's attribute <c>goal</c> is known.</summary>
    private static bool IsAboutGoal(string field) => field == SweepGoal.Field;

    private static string GetFolder(string file) => Path.GetDirectoryName(Path.GetFullPath(file))!;

    private static PackedCode PackInChild(SetupRole.Pack request, CancellationToken cancel)
    {
        var host = new ChildHost(HardwareClass: "")
        {
            Title = "the Python that packs your code",
            SeesAllGpus = true,
            Kill = cancel,
        };
        try
        {
            using var child = PythonChild.Start(host, cancel);
            return child.Call(request);
        }
        catch (ChildException e)
        {
            cancel.ThrowIfCancellationRequested();
            return new(Error: e.Message);
        }
    }
}
