using DivCo.Api.V1;
using DivCo.Board.Pages;
using Grpc.Core;
using Microsoft.AspNetCore.Http.Extensions;
using Microsoft.AspNetCore.Http.Features;

namespace DivCo.Board;

/// <summary>All addresses of the board, and the methods that handle them.</summary>
public static class Routes
{
    /// <summary>Content security policy: pages can only load the board's own files, can't run inline scripts, and can't be embedded in other pages.</summary>
    private const string Policy =
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; media-src 'self'; connect-src 'self'; form-action 'self'; base-uri 'self'; frame-ancestors 'none'";

    /// <summary>Maximum size of a form, in bytes.</summary>
    private const int MaxForm = 64 << 10;

    /// <summary>Adds the board's pages to a server.</summary>
    /// <param name="api">Returns an API client with the permissions of the user who makes the request.</param>
    /// <param name="sessions">Browser sessions, shared by all gateways of a cluster.</param>
    /// <param name="folder">The results folder to show. Empty to show a cluster.</param>
    /// <param name="allowedHosts">See <see cref="AllowedHosts.Names"/>.</param>
    public static void MapBoard(
        this IEndpointRouteBuilder routes,
        Func<HttpContext, CallInvoker> api,
        Sessions sessions,
        string folder = "",
        string? allowedHosts = null
    )
    {
        routes.MapGet("files/{hash}/{name}", PageFiles.Send);

        var board = routes
            .MapGroup("")
            .WithMetadata(api, sessions, new ShownFolder(folder), new AllowedHosts(allowedHosts))
            .AddEndpointFilter(Guard);
        board.MapLogin();
        board.MapGet("", async (HttpContext call, Api cluster, [AsParameters] SweepFilter filter) =>
            await Html.Page<SweepsPage>(
                call,
                new
                {
                    Sweeps = await ListSweeps(cluster),
                    Filter = filter,
                    Now,
                }
            )
        );
        board.MapGet("live", (HttpContext call, Api cluster, [AsParameters] SweepFilter filter) =>
            Live.Stream(call, async () => [
                    await Live.RenderPart<SweepList>(
                        call,
                        "sweeps",
                        new
                        {
                            Sweeps = await ListSweeps(cluster),
                            Filter = filter,
                            Now,
                        }
                    ),
                ])
        );
        board.MapGet("devices", async (HttpContext call, Api cluster) =>
            await Html.Page<DevicesPage>(call, new { Pool = await cluster.ListDevicesAsync() })
        );
        board.MapGet("devices/live", (HttpContext call, Api cluster) =>
            Live.Stream(call, async () =>
                [await Live.RenderPart<DeviceList>(call, "devices", new { Pool = await cluster.ListDevicesAsync() })]
            )
        );
        board.MapGet("compare", Comparison.Page);
        board.MapGet("curves", TrialCurves.Send);

        var sweep = board.MapGroup("sweeps/{id}");
        sweep.MapGet("", SweepEndpoints.Page);
        sweep.MapGet("live", SweepEndpoints.Updates);
        sweep.MapGet("trials", SweepEndpoints.Trials);
        sweep.MapGet("trials.csv", SweepEndpoints.Csv);
        sweep.MapPost("extend", SweepEndpoints.Extend);
        sweep.MapPost("stop", (Api cluster, string id) => Act(id, cluster.StopAsync(id)));
        sweep.MapPost("resume", (Api cluster, string id) => Act(id, cluster.Resume(id)));

        var trial = sweep.MapGroup("{trial:int}");
        trial.MapGet("", TrialEndpoints.Page);
        trial.MapGet("live", TrialEndpoints.Updates);
        trial.MapGet("samples", TrialEndpoints.PictureSteps);
        trial.MapGet("samples/{step}", TrialEndpoints.Picture);
        trial.MapGet("samples/{step}/thumbnail", TrialEndpoints.Thumbnail);
        trial.MapGet("samples/{step}/rows", TrialEndpoints.Rows);
        trial.MapGet("log", TrialEndpoints.Log);
        trial.MapPost("stop", (Api cluster, string id, int trial) => Act(trial, cluster.StopAsync($"{id}/{trial}")));
        trial.MapPost("resume", (Api cluster, string id, int trial) => Act(trial, cluster.Resume($"{id}/{trial}")));
    }

    internal static DateTimeOffset Now => TimeProvider.System.GetUtcNow();

    /// <summary>Waits until a sweep or trial is changed, then sends the browser back to its page.</summary>
    /// <param name="page">The sweep's id or the trial's index.</param>
    internal static async Task<IResult> Act(object page, Task change)
    {
        await change;
        return Results.Redirect($"../{page}");
    }

    /// <exception cref="RpcException">The request has no valid form.</exception>
    internal static async Task<IFormCollection> ReadForm(HttpContext call)
    {
        try
        {
            return await call.Request.ReadFormAsync(call.RequestAborted);
        }
        catch (Exception e)
            when (e
                    is InvalidOperationException
                        or InvalidDataException
                        or NotSupportedException
                        or IOException
                        and not BadHttpRequestException
            )
        {
            throw new RpcException(new Status(StatusCode.InvalidArgument, $"The form is malformed: {e.Message}"));
        }
    }

    /// <summary>Returns all sweeps. The page filters them itself, because it offers all owners and states as choices.</summary>
    private static Task<IReadOnlyList<Sweep>> ListSweeps(Api cluster) => cluster.ListSweepsAsync(withSizes: true);

    /// <summary>
    /// Runs before and after the method that handles a request. Sets the security headers, identifies the user, rejects changes that other websites
    /// request, and shows API errors as pages.
    /// </summary>
    private static async ValueTask<object?> Guard(EndpointFilterInvocationContext context, EndpointFilterDelegate next)
    {
        var call = context.HttpContext;
        call.Response.Headers.ContentSecurityPolicy = Policy;
        call.Response.Headers.XContentTypeOptions = "nosniff";
        call.Response.Headers["Referrer-Policy"] = "same-origin";
        call.Response.Headers["Cross-Origin-Resource-Policy"] = "same-origin";
        if (!call.GetEndpoint()!.Metadata.GetRequiredMetadata<AllowedHosts>().Allows(call.Request))
        {
            return Results.Text(
                $"can't use the host name '{call.Request.Host.Host}' without https, because it may belong to an attacker's website; open the board with its IP address, with localhost, or over https; if you trust the name, start divco with --allowed-hosts and this name",
                statusCode: StatusCodes.Status400BadRequest
            );
        }

        if (!HttpMethods.IsGet(call.Request.Method) && !Login.IsFromHere(call.Request))
        {
            return Results.Text(
                "this request came from another website, but only the board's own pages can make changes; open the board and try again there",
                statusCode: StatusCodes.Status403Forbidden
            );
        }

        if (call.Features.Get<IHttpMaxRequestBodySizeFeature>() is { IsReadOnly: false } size)
        {
            size.MaxRequestBodySize = MaxForm;
        }

        try
        {
            await Login.Identify(call);
            return await next(context);
        }
        catch (RpcException e) when (e.StatusCode == StatusCode.Unauthenticated)
        {
            return await Login.ShowLoginPage(
                call,
                e.Status.Detail,
                HttpMethods.IsGet(call.Request.Method) ? call.Request.GetEncodedPathAndQuery().TrimStart('/') : ""
            );
        }
        catch (RpcException e) when (!call.Response.HasStarted)
        {
            var (status, title) = e.StatusCode switch
            {
                StatusCode.NotFound => (StatusCodes.Status404NotFound, "Not found"),
                StatusCode.InvalidArgument => (StatusCodes.Status400BadRequest, "Invalid request"),
                StatusCode.PermissionDenied => (StatusCodes.Status403Forbidden, "Not allowed"),
                StatusCode.FailedPrecondition => (StatusCodes.Status409Conflict, "Not possible now"),
                StatusCode.ResourceExhausted => (StatusCodes.Status429TooManyRequests, "Too many requests"),
                _ => (StatusCodes.Status503ServiceUnavailable, "The cluster isn't responding"),
            };
            return await Html.Page<MessagePage>(call, new { Title = title, Text = e.Status.Detail }, status);
        }
    }
}

/// <summary>The results folder that the board shows.</summary>
/// <param name="Path">Path of the folder. Empty if the board shows a cluster.</param>
internal sealed record ShownFolder(string Path);
