using DivCo.Api.V1;
using DivCo.Cluster.Options;
using DivCo.Cluster.Sweeps;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using DivCo.Workers;
using Grpc.Core;
using Microsoft.Extensions.Logging.Abstractions;

namespace DivCo.Cluster.Server;

/// <summary>Gives the spec of a submission the values of <see cref="OpenFields"/>.</summary>
internal sealed class SubmittedSpec(SourceLookup sources, ServerOptions options)
{
    /// <summary>Returns the request's spec with these values.</summary>
    /// <param name="call">Null unless the request comes from a command. That has chosen the values already, because it reads the images.</param>
    /// <exception cref="RpcException">The source's arguments aren't trusted.</exception>
    public async Task<SweepSpec> Fill(SubmitRequest request, SweepCall? call)
    {
        var folder = SweepId.IsValid(request.Id) ? options.GetSweepFolder(request.Id) : null;
        var spec = call is null ? await Choose(request.Spec, folder) : await InheritAgain(request.Spec, folder, call);
        var arguments = CodeInput.List(Inheritance.SelectArguments(spec));
        return !request.TrustCode && options.Trust.FindRefusal(arguments) is { } refusal
            ? throw ApiErrors.InvalidSpec([new(StartFields.Field, refusal)])
            : spec;
    }

    private async Task<SweepSpec> Choose(SweepSpec given, SweepFolder? folder)
    {
        if (!OpenFields.ApplyTo(given))
        {
            return given;
        }

        var decisions = folder is null ? null : new DecisionFile(folder, NullLogger.Instance);
        return await Task.Run(() => decisions?.Read()?.Spec) is { } stored
            ? OpenFields.FillStored(given, stored)
            : OpenFields.FillNew(given, await sources.FindSettings(given));
    }

    /// <summary>Repeats a command's inheritance, because only this server sees all sources, and a running search may have another best trial by now.</summary>
    private async Task<SweepSpec> InheritAgain(SweepSpec given, SweepFolder? folder, SweepCall call)
    {
        if (File.Exists(folder?.SpecPath) || await sources.FindSettings(given) is not { } source)
        {
            return given;
        }

        var names = given.Trial.HasInherited ? Inheritance.ListNames(given.Trial) : Inheritance.ListOffered(source);
        var open = names.Where(path => call.LeavesOpen($"trial.{path}"));
        return OpenFields.FillNew(OpenFields.Without(given, open), source);
    }
}
