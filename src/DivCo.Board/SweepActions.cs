using System.Globalization;
using DivCo.Api.V1;
using Grpc.Core;

namespace DivCo.Board;

/// <summary>Handles the forms that change a sweep or a trial. Each has a request id, so that it acts once, however often the browser sends it.</summary>
internal static class SweepActions
{
    private const string RequestId = "request";

    /// <param name="id">Id of a sweep or a trial.</param>
    public static async Task<IResult> Stop(HttpContext call, Api cluster, string id)
    {
        var form = await Routes.ReadForm(call);
        await cluster.Sweeps.StopAsync(new() { Id = id, RequestId = $"{form[RequestId]}" }, cluster.Deadline);
        return Results.NoContent();
    }

    /// <param name="id">Id of a sweep or a trial.</param>
    public static async Task<IResult> Resume(HttpContext call, Api cluster, string id, bool inexact = false)
    {
        var form = await Routes.ReadForm(call);
        var request = new ResumeRequest
        {
            Id = id,
            RequestId = $"{form[RequestId]}",
            Inexact = inexact,
        };
        await cluster.Sweeps.ResumeAsync(request, cluster.Deadline);
        return Results.NoContent();
    }

    /// <summary>Returns what <see cref="Resume"/> would do, in the server's words.</summary>
    public static async Task<IResult> PlanResumption(Api cluster, string id)
    {
        var plan = await cluster.Sweeps.PlanResumptionAsync(new() { Id = id }, cluster.Deadline);
        return Results.Text(string.Join(' ', plan.Effects));
    }

    public static async Task<IResult> Extend(HttpContext call, Api cluster, string id)
    {
        await cluster.Sweeps.ExtendAsync(await ReadExtension(call, id), cluster.CheckDeadline);
        return Results.NoContent();
    }

    /// <summary>Returns what <see cref="Extend"/> would do with a form, in the server's words.</summary>
    public static async Task<IResult> PlanExtension(HttpContext call, Api cluster, string id)
    {
        var plan = await cluster.Sweeps.PlanExtensionAsync(await ReadExtension(call, id), cluster.CheckDeadline);
        return Results.Text(string.Join(' ', plan.Effects));
    }

    /// <summary>The form has totals, so a user who repeats it after reloading the page adds nothing.</summary>
    private static async Task<ExtendRequest> ReadExtension(HttpContext call, string id)
    {
        var form = await Routes.ReadForm(call);
        var request = new ExtendRequest
        {
            Id = id,
            RequestId = $"{form[RequestId]}",
            Limits = new(),
        };
        if (ReadNumber<int>(form, "trials") is { } trials)
        {
            request.Limits.MaxTrials = trials;
        }

        if (ReadNumber<double>(form, "hours") is { } hours)
        {
            request.Limits.MaxHours = hours;
        }

        if (ReadNumber<double>(form, "trial-hours") is { } trialHours)
        {
            request.Limits.MaxTrialHours = trialHours;
        }

        if (ReadNumber<int>(form, "steps") is { } steps)
        {
            request.Steps = steps;
        }

        if (ReadNumber<int>(form, "epochs") is { } epochs)
        {
            request.Epochs = epochs;
        }

        return request is { HasSteps: false, HasEpochs: false } && request.Limits.Equals(new Limits())
            ? throw new RpcException(new(StatusCode.InvalidArgument, "Nothing to change. Enter a number."))
            : request;
    }

    /// <summary>Returns null if the field is empty.</summary>
    private static T? ReadNumber<T>(IFormCollection form, string field)
        where T : struct, System.Numerics.INumber<T>
    {
        var text = $"{form[field]}";
        if (text == "")
        {
            return null;
        }

        return T.TryParse(text, CultureInfo.InvariantCulture, out var number) && number > T.Zero
            ? number
            : throw new RpcException(
                new(StatusCode.InvalidArgument, $"{field}: expected a number above 0, found '{text}'")
            );
    }
}
