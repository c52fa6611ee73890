using System.Text;
using DivCo.Board.Pages;
using Microsoft.AspNetCore.Components;
using Microsoft.AspNetCore.Components.Web;

namespace DivCo.Board;

/// <summary>Renders Razor components as HTML.</summary>
internal static class Html
{
    public static async Task<IResult> Page<T>(HttpContext call, object parameters, int status = StatusCodes.Status200OK)
        where T : IComponent
    {
        var html = Encoding.UTF8.GetBytes(await Render<T>(call, parameters));
        call.Response.StatusCode = status;
        return Compressed.Send(call, "text/html", body => body.WriteAsync(html, call.RequestAborted).AsTask());
    }

    /// <param name="parameters">An object whose properties are the component's parameters.</param>
    public static async Task<string> Render<T>(HttpContext call, object parameters)
        where T : IComponent
    {
        // Create a new renderer each time, because a renderer keeps everything that it has rendered in memory.
        await using var renderer = new HtmlRenderer(
            call.RequestServices,
            call.RequestServices.GetRequiredService<ILoggerFactory>()
        );
        RenderFragment content = builder =>
        {
            builder.OpenComponent<T>(0);
            builder.AddMultipleAttributes(1, new RouteValueDictionary(parameters)!);
            builder.CloseComponent();
        };
        var settings = BoardSettings.Of(call);
        var cascade = ParameterView.FromDictionary(
            new Dictionary<string, object?>
            {
                [nameof(CascadingValue<>.Value)] = new PageContext(
                    Root(call.Request.Path),
                    Login.HasSession(call),
                    settings.Folder,
                    settings.HasTokens,
                    settings.FormatPlace(call.Request)
                ),
                [nameof(CascadingValue<>.IsFixed)] = true,
                [nameof(CascadingValue<>.ChildContent)] = content,
            }
        );
        return await renderer.Dispatcher.InvokeAsync(async () =>
            (await renderer.RenderComponentAsync<CascadingValue<PageContext>>(cascade)).ToHtmlString()
        );
    }

    /// <summary>Returns the relative path from a page to the board's root, such as ../ for /sweeps/x.</summary>
    private static string Root(PathString path)
    {
        var depth = path.Value!.Count(character => character == '/') - 1;
        return depth <= 0 ? "./" : string.Concat(Enumerable.Repeat("../", depth));
    }
}
