namespace DivCo.Deploy.Tests.Rendering;

/// <summary>The Helm chart, made from the Kustomize files by deploy/kubernetes/chart/build.</summary>
internal static class Chart
{
    private static readonly Lazy<Task<string>> _folder = new(Build);

    /// <summary>Renders the chart with <c>helm template</c>.</summary>
    public static async Task<Overlay> Render(string nameSpace, params string[] values)
    {
        await Kubectl.SkipIfMissing();
        var folder = await _folder.Value;
        Tool.SkipIfMissing(await FindSkipReason());
        return new Overlay(
            await Tool.Run(
                "helm",
                [
                    "template",
                    "divco",
                    folder,
                    "--namespace",
                    nameSpace,
                    .. values.SelectMany(value => new[] { "--set", value }),
                ]
            )
        );
    }

    private static async Task<string> Build()
    {
        var folder = Source.PathOf("artifacts/chart");
        await Tool.Run(Source.PathOf("deploy/kubernetes/chart/build"), [folder]);
        return folder;
    }

    private static async Task<string?> FindSkipReason()
    {
        try
        {
            await Tool.Run("helm", ["version"]);
            return null;
        }
        catch (InvalidOperationException e)
        {
            return $"helm cannot be used: {e.Message}; .ci/run installs it";
        }
    }
}
