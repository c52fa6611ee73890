using System.CommandLine;
using DivCo.Api.V1;
using DivCo.Cli.Connection;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Cluster.Sweeps;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using DivCo.Workers;
using Microsoft.Extensions.Logging.Abstractions;

namespace DivCo.Cli.Spec;

/// <summary>The two ways into a command for code and arguments: those that the user gives become trusted, and stored ones must be trusted already.</summary>
internal static class SweepTrust
{
    /// <summary>Reads a sweep file. One that a person has written counts as a script, but the spec of a stored sweep needs trust.</summary>
    /// <exception cref="CommandException">The file can't be read, or isn't trusted.</exception>
    public static SweepDraft ReadFile(string path, ParseResult arguments)
    {
        var draft = ReadFile(path, arguments.GetValue(Arguments.Id), arguments.GetValue(Arguments.TrustCode));
        return StoredImages.Locate(draft, arguments);
    }

    /// <inheritdoc cref="ReadFile(string, ParseResult)"/>
    /// <param name="id">The sweep that the command names. Null if it names none.</param>
    public static SweepDraft ReadFile(string path, string? id, bool trustsCode)
    {
        var sweep = new SweepFolder(Path.GetDirectoryName(Path.GetFullPath(path))!);
        var hasNameOfSpec = sweep.SpecPath == Path.GetFullPath(path);
        var draft = SweepFile.ReadDraft(hasNameOfSpec ? FolderBounds.RequireRegular(path) : path);
        var spec = draft.Resolve().Spec;
        var isOfSweep = hasNameOfSpec && (sweep.Id == id || File.Exists(sweep.IdentityPath));
        if (isOfSweep || UploadFields.ListCode(spec).Any(code => UploadFields.IsUpload(code.Value)))
        {
            Require(spec, sweep, sweep.Root, trustsCode);
        }

        return draft with
        {
            IsStored = isOfSweep || (hasNameOfSpec && File.Exists(sweep.Summary)),
        };
    }

    /// <summary>Throws unless the user trusts stored settings. Afterwards, the <see cref="BundleStore"/> has their code.</summary>
    /// <param name="sweep">Their sweep's folder, which needn't exist.</param>
    /// <param name="folder">The folder at or above which their uploads are.</param>
    /// <param name="trustsCode">True to trust them and all else of the sweep, as it is now.</param>
    /// <exception cref="CommandException">They aren't trusted, or a bundle is missing or damaged.</exception>
    public static void Require(SweepSpec spec, SweepFolder sweep, string folder, bool trustsCode)
    {
        if (!trustsCode && Trust.User.FindRefusal(CodeInput.List(spec)) is { } refusal)
        {
            throw new CommandException(ExitCode.Usage, refusal);
        }

        foreach (var (_, code) in UploadFields.ListCode(spec).Where(one => UploadFields.IsUpload(one.Value)))
        {
            BundleStore.Import(code, folder);
        }

        if (trustsCode)
        {
            var trials = new DecisionFile(sweep, NullLogger.Instance).Read()?.ListCodeInputs(SweepCall.Read(sweep))
                ?? [];
            Trust.User.Add([.. CodeInput.List(spec), .. trials, .. LoopHalf.ListStored(sweep)]);
        }
    }

    /// <summary>Like <see cref="Require"/> for a trial's step and its arguments. Returns the path of its bundle.</summary>
    public static string RequireStep(TrialSpec trial, SweepFolder sweep, string folder, bool trustsCode)
    {
        var step = new TrialSpec { Module = trial.Module, Arguments = { trial.Arguments } };
        Require(new() { Trial = step }, sweep, folder, trustsCode);
        return BundleStore.LocateCode(trial.Module);
    }

    /// <summary>Trusts the state of a checkpoint if the command line has --trust-code.</summary>
    public static void AcceptState(string checkpoint, ParseResult arguments)
    {
        if (arguments.GetValue(Arguments.TrustCode) && TrainingHalf.Loop.FindState(checkpoint) is { } state)
        {
            Trust.User.Add([state]);
        }
    }

    /// <summary>Trusts the arguments that the user has given.</summary>
    /// <exception cref="CommandException">One of them holds a secret.</exception>
    public static void AcceptArguments(SweepSpec given)
    {
        var arguments = CodeInput.ListArguments(given).ToList();
        var secrets = KnownSecrets.Read().All;
        var errors =
            from argument in arguments
            from leaf in ArgumentValue.ListLeaves(argument.Path, argument.Value)
            from secret in secrets
            where $"{leaf.Path} {leaf.Value.StringValue} {leaf.Value}".Contains(secret.Value, StringComparison.Ordinal)
            select $"{argument.Path} holds the value of {secret.Name}, which everybody who can read the results could read; "
                + $"remove the argument, and read os.environ[\"{secret.Name}\"] inside the method that needs it. If that is no secret, unset the variable";
        if (errors.Any())
        {
            throw new CommandException(ExitCode.Usage, [.. errors.Distinct()]);
        }

        Trust.User.Add(CodeInput.ListValues(given));
    }
}
