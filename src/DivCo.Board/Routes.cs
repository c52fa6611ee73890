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
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' blob:; connect-src 'self'; form-action 'self'; base-uri 'self'; frame-ancestors 'none'";

    /// <summary>Maximum size of a form, in bytes.</summary>
    private const int MaxForm = 64 << 10;

    /// <summary>Adds the board's pages to a server.</summary>
    /// <param name="api">Returns an API client with the permissions of the user who makes the request.</param>
    /// <param name="sessions">Browser sessions, shared by all gateways of a cluster.</param>
    public static void MapBoard(
        this IEndpointRouteBuilder routes,
        Func<HttpContext, CallInvoker> api,
        Sessions sessions,
        BoardSettings settings
    )
    {
        routes.MapGet("files/{hash}/{name}", PageFiles.Send);

        var board = routes.MapGroup("").WithMetadata(api, sessions, settings).AddEndpointFilter(Guard);
        board.MapLogin();
        board.MapGet(
            "",
            (HttpContext call, Api cluster, [AsParameters] SweepFilter filter) =>
                // The page filters the sweeps itself, because it offers all owners and states as choices.
                Live.Serve<SweepsPage>(call, async () => new
                    {
                        Sweeps = await cluster.ListSweepsAsync(withSizes: true),
                        Filter = filter,
                        Now,
                    })
        );
        board.MapGet("devices", (HttpContext call, Api cluster) =>
            Live.Serve<DevicesPage>(call, async () => new { Pool = await cluster.ListDevicesAsync() })
        );
        board.MapGet("compare", Comparison.Page);
        board.MapGet("curves", TrialCurves.Send);
        board.MapGet("{*path}", IResult (string path) =>
            throw new RpcException(new Status(StatusCode.NotFound, $"The dashboard has no page '{path}'."))
        );

        var sweep = board.MapGroup("sweeps/{id}");
        sweep.MapGet("", SweepEndpoints.Page);
        sweep.MapGet("trials", SweepEndpoints.Trials);
        sweep.MapMethods("trials.csv", [HttpMethods.Get, HttpMethods.Post], SweepEndpoints.Csv);
        sweep.MapPost("extend", SweepActions.Extend);
        sweep.MapPost("extend/plan", SweepActions.PlanExtension);
        sweep.MapPost("stop", SweepActions.Stop);
        sweep.MapPost("resume", SweepActions.Resume);
        sweep.MapPost("resume/plan", SweepActions.PlanResumption);

        var trial = sweep.MapGroup("{trial:int}");
        trial.MapGet("", TrialEndpoints.Page);
        trial.MapGet("values", TrialEndpoints.Values);
        trial.MapGet("samples/{step}", TrialEndpoints.Picture);
        trial.MapGet("samples/{step}/thumbnail", TrialEndpoints.Thumbnail);
        trial.MapGet("samples/{step}/rows", TrialEndpoints.Rows);
        trial.MapGet("log", TrialEndpoints.Log);
        trial.MapPost("stop", (HttpContext call, Api cluster, string id, int trial) =>
            SweepActions.Stop(call, cluster, $"{id}/{trial}")
        );
        trial.MapPost("resume", (HttpContext call, Api cluster, string id, int trial) =>
            SweepActions.Resume(call, cluster, $"{id}/{trial}")
        );
        trial.MapPost("resume/plan", (Api cluster, string id, int trial) =>
            SweepActions.PlanResumption(cluster, $"{id}/{trial}")
        );
    }

    internal static DateTimeOffset Now => TimeProvider.System.GetUtcNow();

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

    /// <summary>
    /// Runs before and after the method that handles a request. Sets the security headers, identifies the user, rejects changes that other websites
    /// request, and shows API errors as pages.
    /// </summary>
    private static async ValueTask<object?> Guard(EndpointFilterInvocationContext context, EndpointFilterDelegate next)
    {
        var call = context.HttpContext;
        call.Response.Headers.ContentSecurityPolicy = Policy;
        call.Response.Headers.CacheControl = "no-store"; // a logout must leave nothing behind, and a new sweep may reuse an id
        call.Response.Headers.XContentTypeOptions = "nosniff";
        call.Response.Headers["Referrer-Policy"] = "same-origin";
        call.Response.Headers["Cross-Origin-Resource-Policy"] = "same-origin";
        if (!new AllowedHosts(BoardSettings.Of(call).AllowedHosts).Allows(call.Request))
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

        if (Login.IsNavigation(call.Request))
        {
            return await Html.Page<Document>(call, new { Title = "Loading", Place = "" });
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
            var page = HttpMethods.IsGet(call.Request.Method) ? call.Request.GetEncodedPathAndQuery() : "";
            return await Html.Page<LoginPage>(
                call,
                new { To = page.TrimStart('/') },
                StatusCodes.Status401Unauthorized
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
