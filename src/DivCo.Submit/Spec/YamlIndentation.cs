using System.Text.RegularExpressions;

namespace DivCo.Submit.Spec;

/// <summary>
/// Detector of wrong indentation, the most frequent error in YAML files. The parser's own messages about such errors are hard to understand.
/// </summary>
internal static partial class YamlIndentation
{
    /// <summary>Finds the line with the wrong indentation. Null if the parser stopped for another reason.</summary>
    /// <param name="stopped">Place at which the parser stopped. The mistake is in that line or a neighbouring one.</param>
    public static Finding? FindMistake(string text, Place stopped)
    {
        var lines = text.Split('\n');
        var tabbed = Array.FindIndex(lines, line =>
            line.TrimStart(' ').StartsWith('\t')
            && line.TrimStart() is { Length: > 0 } content
            && content[0] is not ('#' or '}' or ']')
        );
        if (tabbed >= 0)
        {
            return new(new(tabbed + 1, 1), "", "indented with a tab; use spaces");
        }

        var groups = new Stack<int>(); // indentations of the groups that contain the current line
        var openBrackets = 0;
        var hasValue = false;
        for (var i = 0; i < lines.Length && i <= stopped.Line; i++)
        {
            var line = lines[i].TrimEnd();
            var content = line.TrimStart(' ');
            var indent = line.Length - content.Length;
            if (content.Length == 0 || content[0] == '#')
            {
                continue;
            }

            // Inside brackets, any indentation is valid.
            if (openBrackets == 0)
            {
                if (i >= stopped.Line - 2 && DescribeMistake(indent, groups, hasValue) is { } mistake)
                {
                    return new(new(i + 1, indent + 1), "", $"indented by {indent} spaces, {mistake}");
                }

                while (groups.Count > 0 && groups.Peek() > indent)
                {
                    groups.Pop();
                }

                if (groups.Count == 0 || groups.Peek() < indent)
                {
                    groups.Push(indent);
                }
            }

            openBrackets = Math.Max(0, openBrackets + CountOpenedBrackets(content));
            var code = content.Split(" #")[0].TrimEnd();
            hasValue = code.Contains(": ", StringComparison.Ordinal) && code[^1] is not (':' or '|' or '>');
        }

        return null;
    }

    /// <summary>Returns what is wrong with a line's indentation, and how to correct it. Null if the indentation is valid.</summary>
    /// <param name="hasValue">True if the previous line has a key with a value. The lines below such a key must not be indented further.</param>
    private static string? DescribeMistake(int indent, Stack<int> groups, bool hasValue)
    {
        if (groups.Count == 0 || groups.Contains(indent))
        {
            return null;
        }

        if (groups.Peek() < indent)
        {
            return hasValue ? $"but the key above already has a value; indent this line by {groups.Peek()}" : null;
        }

        var above = groups.Where(other => other > indent).Min();
        var below = groups.Where(other => other < indent).DefaultIfEmpty(0).Max();
        return $"but the keys around it by {below} or {above}; the keys of a group must start in the same column";
    }

    /// <summary>Returns how many more brackets a line opens than it closes. Brackets in quotes and comments don't count.</summary>
    private static int CountOpenedBrackets(string content)
    {
        var code = QuotesAndComments().Replace(content, "");
        return code.Count(character => character is '{' or '[') - code.Count(character => character is '}' or ']');
    }

    [GeneratedRegex("""(?<=^|[\s,:\[{])("(\\.|[^"\\])*"|'(''|[^'])*')|(^|\s)#.*""")]
    private static partial Regex QuotesAndComments();
}
