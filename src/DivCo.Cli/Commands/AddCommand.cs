using System.CommandLine;
using System.Globalization;
using DivCo.Cli.Connection;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Cli.Spec;
using DivCo.Cluster.Sweeps;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Settings;
using Google.Protobuf.Reflection;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cli.Commands;

/// <summary><c>divco add</c>: adds trials with chosen parameters to a sweep.</summary>
internal static class AddCommand
{
    public static readonly Argument<string[]> Values = new("values")
    {
        Description = "Parameters of the trial, such as tau=0.3 lambda_contra=2; the search chooses the others",
        HelpName = "path=value",
        Arity = ArgumentArity.ZeroOrMore,
    };

    public static readonly Option<int> Seeds = Arguments.Count(
        "--seeds",
        "Number of trials with these values, each with its own seed (default: 1)",
        SweepLimits.MaxSeeds
    );

    public static readonly Option<string?> From = new Option<string?>("--from")
    {
        Description =
            "Continue from the last checkpoint of this trial, such as 3, or from a given step, such as 3@200. Keeps its settings except those given, which may be arguments, and any other fields but lists",
        HelpName = "index",
    }.Must(
        text => OriginOf(text) is not null,
        "must be a trial index, such as 3, or 3@200 for its checkpoint at step 200"
    );

    public static readonly Option<int> Steps = Arguments.Count(
        "--steps",
        "Last step of a trial with --from (default: as in the other trials)",
        10_000_000
    );

    public static async Task<ExitCode> RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        var request = new AddTrialsRequest
        {
            Id = arguments.GetValue(Arguments.Sweep),
            Seeds = arguments.GetValue(Seeds),
        };
        if (arguments.GetValue(From) is { } text && OriginOf(text) is var (trial, step))
        {
            request.From = trial;
            if (step is { } one)
            {
                request.FromStep = one;
            }
        }

        if (arguments.GetValue(Steps) is > 0 and var steps)
        {
            request.Steps = steps;
        }

        foreach (var given in arguments.GetValue(Values) ?? [])
        {
            var sign = given.IndexOf('=', StringComparison.Ordinal);
            if (sign <= 0 || sign == given.Length - 1)
            {
                throw new CommandException(
                    ExitCode.Usage,
                    $"'{given}' is not a parameter; expected path=value, such as tau=0.3"
                );
            }

            if (ArgumentValue.IsAt(given))
            {
                request.Parameters[given[..sign]] = FieldChanges.ParseArgument(given[..sign], given[(sign + 1)..]);
                continue;
            }

            if (given[sign + 1] == '[' && ParameterPath.Find(given[..sign])?.FieldType == FieldType.Message)
            {
                throw new CommandException(
                    ExitCode.Usage,
                    $"'{given}': a list can't differ between the trials of a sweep; set it in a new sweep file, with start_from: {request.Id}/{request.From}"
                );
            }

            request.Parameters[given[..sign]] = ParameterPath.ParseValue(given[(sign + 1)..]);
        }

        SweepTrust.AcceptArguments(CodeInput.ToSpec(request.Parameters), terminal);
        using var connection = NearestServer.Connect(arguments, cancel);
        var files = request
            .Parameters.Where(one => one.Key == DatasetFields.Path || UploadFields.Contains($"trial.{one.Key}"))
            .Where(one => IsCode(one.Key, one.Value.StringValue) || Path.Exists(one.Value.StringValue))
            .ToList();
        var packed = files.Count == 0 ? null : await PackAsync(connection, request, files, cancel);
        if (connection.Folder is not null)
        {
            var before = await connection.GetSweep(request.Id!);
            return await new SweepAmendment(before, packed ?? before.Spec, SendAsync).TrainAsync(
                arguments,
                terminal,
                cancel
            );
        }

        SweepAmendment.MentionUnusedDevices(arguments, terminal);
        var sweep = await SendAsync(connection);
        terminal.WriteResult(sweep, Display.FormatState(sweep));
        return ExitCode.Ok;

        async Task<Sweep> SendAsync(ClusterConnection server)
        {
            if (packed is not null)
            {
                var sent = await SweepUpload.SendAsync(server, packed, terminal, cancel);
                foreach (var (path, value) in files)
                {
                    request.Parameters[path] = sent.Parameters.GetValueOrDefault(path)?.Values[0] ?? value;
                }
            }

            return await server.Sweeps.AddTrialsAsync(request, server.CheckDeadline);
        }
    }

    /// <summary>Packs the code that the values name, and returns a spec with all their files. Null if it has errors, which the server will name.</summary>
    private static async Task<SweepSpec?> PackAsync(
        ClusterConnection connection,
        AddTrialsRequest request,
        List<KeyValuePair<string, Value>> files,
        CancellationToken cancel
    )
    {
        foreach (var (_, path) in files.Where(file => !IsCode(file.Key, file.Value.StringValue)))
        {
            path.StringValue = Path.GetFullPath(path.StringValue);
        }

        var sweep = await connection.GetSweep(request.Id);
        var from = request.HasFrom ? await connection.GetTrial($"{request.Id}/{request.From}") : null;
        var spec = from is null
            ? SweepExtension.Narrow(sweep.Spec, request.Parameters)
            : StartFields.Vary(sweep.Spec, from.Parameters, request.Parameters);

        // Packing runs a file, so leave out those that only the stored sweep names.
        var given = UploadFields.ListCode(CodeInput.ToSpec(request.Parameters));
        foreach (var (field, code) in given.Where(one => !UploadFields.IsUpload(one.Value)))
        {
            var answer = await CodePacker.PackAsync(field, code, Environment.CurrentDirectory, cancel);
            var packed = answer.Value ?? throw new CommandException(ExitCode.Usage, $"{field}: {answer.Error}");
            spec = UploadFields.ReplaceValues(spec, value => value == code ? packed : value);
            foreach (var (_, value) in files.Where(file => file.Value.StringValue == code))
            {
                value.StringValue = packed;
            }
        }

        return SweepSpecRules.Check(spec).Count == 0 ? spec : null;
    }

    private static bool IsCode(string path, string value) =>
        path != DatasetFields.Path && UploadFields.IsCode($"trial.{path}", value);

    private static (int Trial, int? Step)? OriginOf(string text) =>
        text.Split('@') switch
        {
            [var index] when ParseInteger(index) is { } trial => (trial, null),
            [var index, var at] when ParseInteger(index) is { } trial && ParseInteger(at) is { } step => (trial, step),
            _ => null,
        };

    private static int? ParseInteger(string text) =>
        int.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out var number) ? number : null;
}
